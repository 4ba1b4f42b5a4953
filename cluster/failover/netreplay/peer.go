package netreplay

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/fencing"
)

// Call is the name of the RPC with which a new primary fetches frames from the previous primary's host.
const Call = "missed-frames"

// AskFunc sends a query to another member.
type AskFunc func(ctx context.Context, member, call string, in, out any) error

const (
	// replyTimeout is how long a reply waits for a frame.
	replyTimeout = time.Second
	// uplinkInterval is how often the uplinks are read meanwhile.
	uplinkInterval = 10 * time.Millisecond
)

// request asks for the frames that a NIC has missed. Its times are ages, because the hosts' clocks differ.
type request struct {
	Guest string `json:"guest"`
	NIC   int    `json:"nic"`
	// Term is the one in which the caller's process became the primary.
	Term raftstate.Term `json:"term"`
	// Since, To and Forwarded are those of ipc.Gap.
	Since     time.Duration `json:"since"`
	To        time.Duration `json:"to"`
	Forwarded []ipc.FrameID `json:"forwarded,omitempty"`
	// Cursor is that of the previous reply.
	Cursor time.Duration `json:"cursor,omitempty"`
}

type reply struct {
	// Tap has frames that reached the guest's tap, and so have passed the host's filters.
	Tap [][]byte `json:"tap,omitempty"`
	// Uplink has frames that reached an uplink after the guest's announcement, and that the bridge therefore dropped. A
	// switch can pass on an announcement before it has learned from it.
	Uplink [][]byte `json:"uplink,omitempty"`
	// Cursor is when the last of those or the announcement arrived, on the replying host's clock, or 0. The frames stay
	// in their queues, because the guest may fail over to that host next.
	Cursor time.Duration `json:"cursor,omitempty"`
	// Announced is true if a frame from the guest's new host has arrived.
	Announced bool `json:"announced,omitempty"`
}

func (r reply) empty() bool { return len(r.Tap)+len(r.Uplink) == 0 }

// selection collects the reply to a request.
type selection struct {
	reply
	mac       address       // the guest's
	since, to time.Duration // on this host's clock
	forwarded map[ipc.FrameID]int
}

func newSelection(q request, mac address, now time.Duration) *selection {
	s := &selection{reply: reply{Cursor: q.Cursor}, mac: mac, since: now - q.Since, to: now - q.To, forwarded: map[ipc.FrameID]int{}}
	for _, id := range q.Forwarded {
		s.forwarded[id]++
	}
	return s
}

// addTap selects the frames of the tap that the guest has not got.
func (s *selection) addTap(frames []frame) {
	for _, f := range frames {
		if f.at < s.since {
			continue
		}
		switch id := ipc.IdentifyFrame(f.data[headerSize:]); {
		case s.forwarded[id] > 0:
			s.forwarded[id]--
		case f.source() == s.mac:
			s.Cursor, s.Announced = cmp.Or(s.Cursor, f.at), s.Announced || f.at >= s.to
		case f.destination().isGroup() && f.at >= s.to: // it has reached the new tap too
		default:
			s.Tap = append(s.Tap, f.data)
		}
	}
}

// addUplinks selects the frames that the bridge has dropped.
func (s *selection) addUplinks(uplinks map[int]*port) {
	from := s.Cursor
	if from == 0 {
		return
	}
	for _, p := range uplinks {
		for _, f := range p.after(s.mac, from) {
			s.Uplink, s.Cursor = append(s.Uplink, f.data), max(s.Cursor, f.at)
		}
	}
}

// Answer handles Call. It returns frames only to the guest's other host, which gets them on the stream anyway. lookup
// reads this host's log.
func (b *Buffer) Answer(ctx context.Context, from string, body []byte, lookup func(guest string) (raftstate.Assignment, bool)) (any, error) {
	now := fencing.Boot()
	var q request
	if err := json.Unmarshal(body, &q); err != nil {
		return nil, fmt.Errorf("invalid query: %w", err)
	}
	b.mu.Lock()
	g, c := b.guests[q.Guest], b.captures
	b.mu.Unlock()
	if g.peer != from || q.NIC < 0 || q.NIC >= len(g.nics) || c.tapSockets[g.nics[q.NIC].tap] == nil {
		return nil, fmt.Errorf("%s keeps no frames of NIC %d of guest %q for %s", b.cfg.Name, q.NIC, q.Guest, from)
	}
	n := g.nics[q.NIC]
	s, uplinks := newSelection(q, n.mac, now), b.uplinks(c, n)
	for s.empty() && fencing.Boot() < now+replyTimeout && ctx.Err() == nil {
		if a, _ := lookup(q.Guest); a.PrimaryTerm > q.Term { // the frames may be needed for its next failover
			return reply{Announced: true}, nil
		}
		frames, err := c.tapSockets[n.tap].take(uplinkInterval)
		if err != nil {
			return nil, err
		}
		s.addTap(frames)
		s.addUplinks(uplinks)
	}
	return s.reply, nil
}

// uplinks returns the ports of a NIC's bridge that belong to no guest, by interface index.
func (b *Buffer) uplinks(c captures, n nic) map[int]*port {
	uplinks := map[int]*port{}
	for id, p := range c.ports {
		if id.bridge == c.tapPorts[n.tap].bridge && p.injector != &b.shared {
			uplinks[id.index] = p
		}
	}
	return uplinks
}

// fetch delivers a NIC's frames from the previous primary's host, until ctx ends or no more arrive there after the
// guest's announcement. It returns their number.
func (b *Buffer) fetch(ctx context.Context, c captures, peer string, q request, n nic, gap ipc.Gap) (count int, err error) {
	tap := c.tapSockets[n.tap]
	if tap == nil {
		return 0, errors.New("its tap is not captured")
	}
	q.Forwarded = gap.Forwarded
	for announced := false; ; {
		now := fencing.Boot()
		q.Since, q.To = now-cmp.Or(gap.Since, gap.From), now-gap.To
		var r reply
		if failed := b.ask(ctx, peer, Call, q, &r); failed != nil {
			return count, errors.Join(err, failed)
		}
		if announced = announced || r.Announced; announced && r.empty() {
			return count, err
		}
		count, q.Cursor = count+len(r.Tap)+len(r.Uplink), r.Cursor
		err = cmp.Or(err, inBursts(r.Tap, tap.send), inBursts(r.Uplink, b.throughUplink(c, n)))
	}
}

// throughUplink returns a function that makes an uplink receive a frame, so that this host's filters apply. The bridge
// learns the sender's port from it, so the function drops the frame unless that port is certain.
func (b *Buffer) throughUplink(c captures, n nic) func(data []byte) error {
	uplinks := b.uplinks(c, n)
	return func(data []byte) error {
		if len(data) < minFrame {
			return errors.New("a frame is truncated")
		}
		on, _ := b.fdb.portsOf(station{c.tapPorts[n.tap].bridge, frame{data: data}.source()})
		for index, p := range uplinks {
			if slices.Contains(on, index) || len(on) == 0 && len(uplinks) == 1 {
				return p.injector.inject(index, data)
			}
		}
		return nil
	}
}
