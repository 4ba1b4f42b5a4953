// Package netcompare compares what two copies of a guest say on the network, once they have gone on from one state and get the same frames. It does no I/O
// and has no clock. A Comparer is for drills, and tells for how long the two have said the same. An Agreement is for lockstep, and tells what may leave.
//
// A Comparer compares TCP by the position in each connection's stream, so segments may be cut differently, repeated, or come in another order. Its data, SYN, FIN
// and RST count. Acknowledgements, windows, options, checksums and the IP header do not. UDP is compared as the bytes that go to each peer. Frames of other
// protocols are passed over.
//
// Invariants. What a Comparer tells holds no byte of what a copy has said, and no address. Its memory is bounded. The first verdict stays.
package netcompare

import (
	"bytes"
	"slices"
	"time"
)

// Side is one of the two copies.
type Side uint8

const (
	Guest Side = iota // the copy that clients hear
	Copy
)

// Limits bound a comparison.
type Limits struct {
	// Patience is how long one side has to say what the other one has said.
	Patience time.Duration
	Bytes    int // that one side has said and the other not yet
	Repeats  int // bytes of frames that are kept for Prompt
	Flows    int // connections and peers of UDP, also those that are over
}

// Tally is what both sides have said alike.
type Tally struct {
	// Until is the guest's time up to which they have.
	Until time.Duration
	// Answers are the guest's datagrams, and those of its TCP segments with new data after which it had nothing more to say (PSH).
	Answers, Bytes int64
	// Connections are those that were opened. Each side numbers such a one in its own way: see Comparer.Receive.
	Connections int64
}

// Comparer compares the two copies of one guest. Make it with New. Times count from the common state, on the clock of the side that they are told for.
type Comparer struct {
	limits  Limits
	flows   map[key]*flow
	owed    map[*flow]struct{} // on which the copy has to speak next
	ahead   map[*flow]struct{} // on which the guest has to
	held    int                // bytes
	tally   Tally
	verdict *Verdict

	questions  questions
	given      []given // oldest first
	givenBytes int
}

// New makes a Comparer for two copies that are in the same state now.
func New(l Limits) *Comparer {
	return &Comparer{limits: l, flows: map[key]*flow{}, owed: map[*flow]struct{}{}, ahead: map[*flow]struct{}{}}
}

// Tally is what both have said alike, up to the verdict if there is one.
func (c *Comparer) Tally() Tally { return c.tally }

// Verdict is why the comparison is over; nil: it goes on.
func (c *Comparer) Verdict() *Verdict { return c.verdict }

// Owed reports that the guest has said something which the copy has not said yet.
func (c *Comparer) Owed() bool { return len(c.owed) > 0 }

// Say takes a frame that one side sends, with platform's header. It does not keep the slice.
func (c *Comparer) Say(who Side, card uint8, frame []byte, at time.Duration) {
	if who == Guest {
		c.questions.open = nil
	}
	s, known := parse(card, frame, true)
	if !known {
		_, p := untagged(frame)
		c.questions.note(who, p)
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

// Receive takes a frame that the guest has received, before the copy gets it, and changes it for the copy. Each side has chosen its own first sequence
// number and timestamp for a connection that was opened since the common state, and the peer echoes the guest's.
func (c *Comparer) Receive(card uint8, frame []byte) {
	s, known := parse(card, frame, false)
	if !known || c.verdict != nil || s.flags&ack == 0 {
		return
	}
	f := c.flow(s.key)
	if f == nil {
		return
	}
	f.peer.hear(&s)
	f.renumber(&s)
	if !f.fresh { // what the peer has is settled: only one side may have repeated it
		f.skipTo(s.answers)
		c.match(f)
	}
	if len(s.data) > 0 {
		f.fed = true
		c.keep(given{Frame{card, frame}, f, s.sequence + uint32(len(s.data))})
	}
}

// Pass says that all which the guest has sent before a time has been told. What only the copy has said for too long by then is a difference.
func (c *Comparer) Pass(guest time.Duration) {
	if c.verdict != nil {
		return
	}
	if f, p := oldest(c.ahead, Copy); p != nil && guest-p.since > c.limits.Patience {
		c.tally = p.before
		c.differ(f, OnlyCopy)
	} else if !c.Owed() {
		c.tally.Until = max(c.tally.Until, guest)
	}
}

// GiveUp says that the copy has had its time for what it owes.
func (c *Comparer) GiveUp() {
	switch f, p := oldest(c.owed, Guest); {
	case p == nil || c.verdict != nil:
	case c.deaf():
		c.verdict = &Verdict{Kind: Deaf}
	default:
		c.differ(f, OnlyGuest)
	}
}

// oldest finds what one side has been waiting with for longest.
func oldest(among map[*flow]struct{}, who Side) (of *flow, first *piece) {
	for f := range among {
		if p := f.head(who); first == nil || p.since < first.since || p.since == first.since && f.key.port() < of.key.port() {
			of, first = f, p
		}
	}
	return of, first
}

// flow finds or makes a flow; nil: there are too many.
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

// forget drops what waits on a flow whose ports are used anew.
func (c *Comparer) forget(f *flow) {
	for _, p := range slices.Concat(f.sides[Guest].said, f.sides[Copy].said) {
		c.held -= p.cost()
	}
}

// match compares what both sides have said on a flow, as far as both have come.
func (c *Comparer) match(f *flow) {
	for c.verdict == nil {
		c.held -= f.sides[Guest].dropBefore(f.next) + f.sides[Copy].dropBefore(f.next)
		g, o := f.head(Guest), f.head(Copy)
		if g == nil || o == nil {
			mark(c.owed, f, g != nil)
			mark(c.ahead, f, o != nil)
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

func mark(set map[*flow]struct{}, f *flow, in bool) {
	if in {
		set[f] = struct{}{}
	} else {
		delete(set, f)
	}
}
