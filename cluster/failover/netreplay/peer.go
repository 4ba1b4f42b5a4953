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
	"github.com/pollux-ha/pollux/internal/throttle"
)

// Call is the name of the RPC with which a new primary fetches frames from the previous primary's host.
const Call = "missed-frames"

// AskFunc sends a query to another member.
type AskFunc func(ctx context.Context, member, call string, in, out any) error

const (
	// The old host is polled, so that many guests can share a few connections. The interval begins at minPoll, and
	// doubles with each empty reply. An empty reply after maxPoll ends the fetch once the guest has announced itself.
	minPoll = 2 * time.Millisecond
	maxPoll = 256 * minPoll

	// The old host's clock is read up to clockTries times, until a reading takes less than clockPrecision.
	clockTries     = 3
	clockPrecision = 20 * time.Millisecond
)

// request asks for the frames that a NIC has missed. Its times are on the replying host's clock.
type request struct {
	// Guest is empty in a request that only reads the clock.
	Guest string `json:"guest,omitempty"`
	NIC   int    `json:"nic"`
	// Term is the one in which the caller's process became the primary.
	Term raftstate.Term `json:"term"`
	// To and Forwarded are those of ipc.Gap.
	To time.Duration `json:"to"`
	ipc.Forwarded
	// Cursor is that of the previous reply.
	Cursor time.Duration `json:"cursor,omitempty"`
}

type reply struct {
	// Now is the replying host's fencing.Boot, if the request was for that.
	Now time.Duration `json:"now,omitempty"`
	// Tap has frames that reached the guest's tap, and so have passed the host's filters.
	Tap [][]byte `json:"tap,omitempty"`
	// Uplink has frames that reached an uplink after the guest's announcement, and that the bridge therefore dropped. A
	// switch can pass on an announcement before it has learned from it.
	Uplink [][]byte `json:"uplink,omitempty"`
	// Cursor is when the last of those or the announcement arrived, or 0. The frames stay in their queues,
	// because the guest may fail over to that host next.
	Cursor time.Duration `json:"cursor,omitempty"`
	// Announced is true if a frame from the guest's new host has arrived.
	Announced bool `json:"announced,omitempty"`
}

// addTap adds the frames of a tap that the guest has not got. mac is the guest's address.
//
// A slow guest leaves frames from before q.Since. They follow one that was forwarded. Of those, only TCP segments are
// added: the guest may have read a frame that was not forwarded, and only TCP is sure to discard a duplicate.
func (r *reply) addTap(q request, mac address, frames []frame) {
	recent, earlier := countIDs(q.Recent), countIDs(q.Earlier)
	forwarding := false
	for _, f := range frames {
		switch id := ipc.IdentifyFrame(f.data[headerSize:]); {
		case f.at < q.Since:
			if recent[id]+earlier[id] > 0 {
				forwarding = true
			} else if forwarding && f.isTCP() && f.source() != mac {
				r.Tap = append(r.Tap, f.data)
			}
		case recent[id] > 0:
			recent[id]--
		case f.source() == mac:
			r.Cursor, r.Announced = cmp.Or(r.Cursor, f.at), r.Announced || f.at >= q.To
		case f.destination().isGroup() && f.at >= q.To: // it has reached the new tap too
		default:
			r.Tap = append(r.Tap, f.data)
		}
	}
}

func countIDs(ids []ipc.FrameID) map[ipc.FrameID]int {
	counts := make(map[ipc.FrameID]int, len(ids))
	for _, id := range ids {
		counts[id]++
	}
	return counts
}

// addUplinks adds the frames for an address that the bridge has dropped.
func (r *reply) addUplinks(uplinks map[int]*port, mac address) {
	from := r.Cursor
	if from == 0 {
		return
	}
	for _, p := range uplinks {
		for _, f := range p.after(mac, from) {
			r.Uplink, r.Cursor = append(r.Uplink, f.data), max(r.Cursor, f.at)
		}
	}
}

// Answer handles Call. It returns frames only to the guest's other host, which gets them on the stream anyway. lookup
// reads this host's log.
func (b *Buffer) Answer(from string, body []byte, lookup func(guest string) (raftstate.Assignment, bool)) (any, error) {
	var q request
	if err := json.Unmarshal(body, &q); err != nil {
		return nil, fmt.Errorf("invalid query: %w", err)
	}
	if q.Guest == "" {
		return reply{Now: fencing.Boot()}, nil
	}
	if a, _ := lookup(q.Guest); a.PrimaryTerm > q.Term { // the frames may be needed for its next failover
		return reply{Announced: true}, nil
	}
	b.mu.Lock()
	g, c := b.guests[q.Guest], b.captures
	b.mu.Unlock()
	if g.peer != from || q.NIC < 0 || q.NIC >= len(g.nics) || c.tapSockets[g.nics[q.NIC].tap] == nil {
		return nil, fmt.Errorf("%s keeps no frames of NIC %d of guest %q for %s", b.cfg.Name, q.NIC, q.Guest, from)
	}
	n, r := g.nics[q.NIC], reply{Cursor: q.Cursor}
	frames, err := c.tapSockets[n.tap].take()
	r.addTap(q, n.mac, frames)
	r.addUplinks(b.uplinks(c, n), n.mac)
	return r, err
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
	offset, err := b.clockOffset(ctx, peer)
	if err != nil {
		return 0, err
	}
	q.Forwarded = gap.Forwarded
	q.Since, q.To = cmp.Or(gap.Since, gap.From)+offset, gap.To+offset
	for announced, pause := false, minPoll/2; ; throttle.Sleep(ctx, pause) {
		var r reply
		if failed := b.ask(ctx, peer, Call, q, &r); failed != nil {
			return count, errors.Join(err, failed)
		}
		err = cmp.Or(err, inBursts(r.Tap, tap.send), inBursts(r.Uplink, b.throughUplink(c, n)))
		q.Cursor, q.Recent, q.Earlier, announced = r.Cursor, nil, nil, announced || r.Announced
		switch frames := len(r.Tap) + len(r.Uplink); {
		case frames > 0:
			count, pause = count+frames, minPoll
		case pause < maxPoll:
			pause *= 2
		case announced:
			return count, err
		}
	}
}

// clockOffset returns what to add to a time of this host for the peer's. It errs towards earlier times, so that a slow
// call loses no frame.
func (b *Buffer) clockOffset(ctx context.Context, peer string) (time.Duration, error) {
	for try := 1; ; try++ {
		var r reply
		sent := fencing.Boot()
		err := b.ask(ctx, peer, Call, request{}, &r)
		if now := fencing.Boot(); err != nil || now-sent < clockPrecision || try == clockTries {
			return r.Now - now, err
		}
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
