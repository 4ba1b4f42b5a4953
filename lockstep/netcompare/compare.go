// Package netcompare compares the network output of two copies of a guest that continue from one state and receive the
// same frames. It does no I/O and reads no clock. A Comparer is for drills, and measures how long the two have sent the
// same. An Agreement is for lockstep, and decides which frames may be released.
//
// A Comparer compares TCP by position in each connection's stream, so segments may be split differently, retransmitted
// or reordered. Data, SYN, FIN and RST count. Acknowledgements, windows, options, checksums and the IP header do not.
// UDP is compared as the bytes sent to each peer. Frames of other protocols are ignored.
//
// A Comparer's results contain no payload and no address. Its memory is bounded. The first verdict is final.
package netcompare

import (
	"bytes"
	"slices"
	"time"
)

// Side is one of the two copies.
type Side uint8

const (
	Guest Side = iota // the copy whose output clients receive
	Copy
)

// Limits bound a comparison.
type Limits struct {
	// Timeout is how long one side may take to send what the other has sent.
	Timeout time.Duration
	Bytes   int // that one side has sent and the other has not yet
	Repeats int // bytes of frames that are kept for Prompt
	Flows   int // TCP connections and UDP peers, including finished ones
}

// Tally counts what both sides have sent identically.
type Tally struct {
	// Until is the guest's time up to which their output has matched.
	Until time.Duration
	// Answers counts the guest's datagrams, and its TCP segments with new data that end a message (PSH).
	Answers, Bytes int64
	// Connections counts newly opened ones. Each side chooses its own sequence numbers for these: see Comparer.Receive.
	Connections int64
}

// Comparer compares the two copies of one guest. Create it with New. Times count from the common state, on the clock of
// the side that they refer to.
type Comparer struct {
	limits  Limits
	flows   map[key]*flow
	owed    map[*flow]struct{} // flows on which the copy must send next
	ahead   map[*flow]struct{} // flows on which the guest must
	held    int                // bytes
	tally   Tally
	verdict *Verdict

	requests       neighbourRequests
	delivered      []deliveredFrame // oldest first
	deliveredBytes int
}

// New returns a Comparer for two copies that are in the same state now.
func New(l Limits) *Comparer {
	return &Comparer{limits: l, flows: map[key]*flow{}, owed: map[*flow]struct{}{}, ahead: map[*flow]struct{}{}}
}

// Tally returns what has matched, up to the verdict if there is one.
func (c *Comparer) Tally() Tally { return c.tally }

// Verdict returns why the comparison has ended, or nil while it continues.
func (c *Comparer) Verdict() *Verdict { return c.verdict }

// Owed reports whether the guest has sent something that the copy has not sent yet.
func (c *Comparer) Owed() bool { return len(c.owed) > 0 }

// Sent records a frame that one side sends, with package platform's header. It does not retain the slice.
func (c *Comparer) Sent(who Side, nic uint8, frame []byte, at time.Duration) {
	if who == Guest {
		c.requests.open = nil
	}
	s, known := parse(nic, frame, true)
	if !known {
		_, p := untagged(frame)
		c.requests.note(who, p)
	}
	if !known || c.verdict != nil {
		return
	}
	if len(s.data) == 0 && s.flags&(syn|fin|rst) == 0 {
		if f := c.flows[s.key]; f != nil {
			f.sides[who].acknowledges(&s)
		}
		return
	}
	f := c.flow(s.key)
	if f == nil || s.flags&syn != 0 && f.openedBefore(s.sequence) {
		return
	}
	if s.flags&syn != 0 && !f.opens(who, s.sequence) {
		c.forget(f)
		*f = flow{key: s.key, fresh: true, begun: true}
	}
	f.sides[who].acknowledges(&s)
	for _, p := range f.pieces(who, &s, piece{since: at, before: c.tally}) {
		if c.held += p.cost(); c.held > c.limits.Bytes {
			c.verdict = &Verdict{Kind: TooMuch}
			return
		}
		p.data = bytes.Clone(p.data)
		f.sides[who].add(p)
	}
	c.match(f)
}

// Receive records a frame that the guest has received, and rewrites it for the copy, which must not have got it yet. On
// a connection opened since the common state, each side has chosen its own initial sequence number and timestamp, and
// the peer echoes the guest's.
func (c *Comparer) Receive(nic uint8, frame []byte) {
	s, known := parse(nic, frame, false)
	if !known || c.verdict != nil || s.flags&ack == 0 {
		return
	}
	f := c.flow(s.key)
	if f == nil {
		return
	}
	f.peer.update(&s)
	f.renumber(&s)
	if !f.fresh { // what the peer has acknowledged is settled; perhaps only one side retransmitted it
		f.skipTo(s.ackNumber)
		c.match(f)
	}
	if len(s.data) > 0 {
		f.gotData = true
		c.keep(deliveredFrame{Frame{nic, frame}, f, s.sequence + uint32(len(s.data))})
	}
}

// Advance records that everything the guest sent before the given time has been passed to Sent. Output that only the
// copy has sent for longer than the timeout is then a difference.
func (c *Comparer) Advance(guest time.Duration) {
	if c.verdict != nil {
		return
	}
	if f, p := oldest(c.ahead, Copy); p != nil && guest-p.since > c.limits.Timeout {
		c.tally = p.before
		c.differ(f, OnlyCopy)
	} else if !c.Owed() {
		c.tally.Until = max(c.tally.Until, guest)
	}
}

// GiveUp records that the copy has run out of time for what it owes.
func (c *Comparer) GiveUp() {
	switch f, p := oldest(c.owed, Guest); {
	case p == nil || c.verdict != nil:
	case c.missesInput():
		c.verdict = &Verdict{Kind: MissingInput}
	default:
		c.differ(f, OnlyGuest)
	}
}

// oldest returns a side's oldest unmatched piece.
func oldest(among map[*flow]struct{}, who Side) (of *flow, first *piece) {
	for f := range among {
		if p := f.head(who); first == nil || p.since < first.since || p.since == first.since && f.key.port() < of.key.port() {
			of, first = f, p
		}
	}
	return of, first
}

// flow finds or creates a flow. It returns nil if there are too many.
func (c *Comparer) flow(k key) *flow {
	f := c.flows[k]
	switch {
	case f != nil:
	case len(c.flows) >= c.limits.Flows:
		c.verdict = &Verdict{Kind: TooMany}
	default:
		f = &flow{key: k}
		c.flows[k] = f
	}
	return f
}

// forget stops counting the unmatched pieces of a flow that is reset, or whose ports are reused.
func (c *Comparer) forget(f *flow) {
	for _, p := range slices.Concat(f.sides[Guest].pending, f.sides[Copy].pending) {
		c.held -= p.cost()
	}
}

// match compares a flow as far as both sides have sent.
func (c *Comparer) match(f *flow) {
	for c.verdict == nil {
		c.held -= f.sides[Guest].dropBefore(f.next) + f.sides[Copy].dropBefore(f.next)
		g, o := f.head(Guest), f.head(Copy)
		if g == nil || o == nil {
			setMember(c.owed, f, g != nil)
			setMember(c.ahead, f, o != nil)
			return
		}
		switch {
		case g.control != o.control:
			c.differ(f, Ending)
		case g.control == rst:
			c.forget(f)
			f.reset()
		case g.control != 0:
			if f.next++; g.control == syn {
				c.tally.Connections++
			}
		default:
			c.matchData(f, g, o)
		}
	}
}

func (c *Comparer) matchData(f *flow, g, o *piece) {
	ours, theirs := g.data[f.next-g.at:], o.data[f.next-o.at:]
	n := min(len(ours), len(theirs))
	if !bytes.Equal(ours[:n], theirs[:n]) {
		c.differ(f, Content)
		return
	}
	f.next += uint32(n)
	c.tally.Bytes += int64(n)
	if n == len(ours) && g.last {
		c.tally.Answers++
	}
}

func (c *Comparer) differ(f *flow, k Kind) {
	c.verdict = &Verdict{Kind: k, UDP: f.key.udp, Port: f.key.port()}
}

func setMember(set map[*flow]struct{}, f *flow, in bool) {
	if in {
		set[f] = struct{}{}
	} else {
		delete(set, f)
	}
}
