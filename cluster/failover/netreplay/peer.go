package netreplay

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/fencing"
)

// Call is the name of the RPC with which a new primary fetches frames from the previous primary's host.
const Call = "missed-frames"

// AskFunc sends a query to another member.
type AskFunc func(ctx context.Context, member, call string, in, out any) error

// replyTimeout is how long a reply waits for a frame.
const replyTimeout = 200 * time.Millisecond

// request asks for the frames that a NIC has missed. Its times are ages, because the hosts' clocks differ.
type request struct {
	Guest string `json:"guest"`
	NIC   int    `json:"nic"`
	// Since, To and Forwarded are those of ipc.Gap.
	Since     time.Duration `json:"since"`
	To        time.Duration `json:"to"`
	Forwarded []ipc.FrameID `json:"forwarded,omitempty"`
}

type reply struct {
	Frames [][]byte `json:"frames,omitempty"`
	// Done is true once a frame from the guest has arrived, so the switches have learned its new port.
	Done bool `json:"done,omitempty"`
}

// missed selects from the frames of a tap those that the guest has not got. mac is the guest's address, and now the
// time at which the request arrived.
func (q request) missed(frames []frame, mac address, now time.Duration) (r reply) {
	forwarded := map[ipc.FrameID]int{}
	for _, id := range q.Forwarded {
		forwarded[id]++
	}
	for _, f := range frames {
		if f.at < now-q.Since {
			continue
		}
		switch id := ipc.IdentifyFrame(f.data[headerSize:]); {
		case forwarded[id] > 0:
			forwarded[id]--
		case f.source() == mac:
			r.Done = r.Done || f.at >= now-q.To
		case f.destination().isGroup() && f.at >= now-q.To: // it has reached the new tap too
		default:
			r.Frames = append(r.Frames, f.data)
		}
	}
	return r
}

// Answer handles Call. It returns frames only to the guest's other host, which gets them on the stream anyway.
func (b *Buffer) Answer(from string, body []byte) (any, error) {
	now := fencing.Boot()
	var q request
	if err := json.Unmarshal(body, &q); err != nil {
		return nil, fmt.Errorf("invalid query: %w", err)
	}
	b.mu.Lock()
	g, sockets := b.guests[q.Guest], b.tapSockets
	b.mu.Unlock()
	if g.peer != from || q.NIC < 0 || q.NIC >= len(g.nics) || sockets[g.nics[q.NIC].tap] == nil {
		return nil, fmt.Errorf("%s keeps no frames of NIC %d of guest %q for %s", b.cfg.Name, q.NIC, q.Guest, from)
	}
	n := g.nics[q.NIC]
	frames, err := sockets[n.tap].take(replyTimeout)
	return q.missed(frames, n.mac, now), err
}

// fetch passes a NIC's frames from the previous primary's host to its tap here, until the switches have learned the new
// port or ctx ends. They have passed that host's filters. It returns their number.
func (b *Buffer) fetch(ctx context.Context, peer string, q request, gap ipc.Gap, tap *tapSocket) (count int, err error) {
	if tap == nil {
		return 0, errors.New("its tap is not captured")
	}
	q.Forwarded = gap.Forwarded
	for {
		now := fencing.Boot()
		q.Since, q.To = now-cmp.Or(gap.Since, gap.From), now-gap.To
		var r reply
		if failed := b.ask(ctx, peer, Call, q, &r); failed != nil {
			return count, errors.Join(err, failed)
		}
		count, err = count+len(r.Frames), cmp.Or(err, inBursts(r.Frames, func(burst [][]byte) (err error) {
			for _, f := range burst {
				err = cmp.Or(err, tap.send(f))
			}
			return err
		}))
		if r.Done {
			return count, err
		}
	}
}
