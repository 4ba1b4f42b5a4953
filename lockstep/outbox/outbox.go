// Package outbox holds what a guest emits until its replica holds the state that led to it: output commit.
//
// An Outbox is told when an epoch ends, which epoch the replica has acknowledged, and whether output has to wait at all. It
// says what may leave, in the order in which the guest emitted it. It does no I/O and has no clock, and its owner guards it
// with his own lock.
package outbox

import (
	"slices"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// Channel is a way out of the guest.
type Channel uint8

const (
	Network Channel = iota
	Console
	Agent   // the channel of the agent in the guest
	Receipt // not the guest's: whoever has put it wants to know when it leaves
)

// Item is a piece of output.
type Item struct {
	Channel Channel
	Card    uint8 // the network card, of a frame
	Data    []byte
}

// Outbox is the output of one guest. Make it with New; it holds everything until Open.
type Outbox struct {
	limit   int
	opened  bool
	running epoch
	sealed  []epoch // captured and not released, ascending
	held    int     // bytes in running and sealed

	ready    []Item // may leave, oldest first; they stay until Done
	taken    int    // items at the beginning of ready that Next has returned
	emitting bool   // whoever called Next has not called Done yet

	last    raftstate.Epoch // that was sealed
	left    raftstate.Epoch // newest sealed one of which output was let out
	leaking bool            // output of the running epoch was let out
	agreed  raftstate.Epoch // newest of which output was let out by Agree

	slab Slab
}

// epoch is what the guest emitted in one epoch. Frames have a list of their own because they travel to the replica, which
// emits them again after a takeover. Text stays on this host: who reads it reads it here.
type epoch struct {
	number raftstate.Epoch
	frames []checkpoint.Frame
	texts  []text
}

type text struct {
	channel Channel
	after   int // how many frames of the epoch came before it
	data    []byte
}

const (
	slabBytes = 64 << 10
	// textBytes is up to how many bytes of text are held as one item. A guest may write to its serial port byte by byte, and
	// each byte alone would take many times its size.
	textBytes = 4096
)

// New makes an Outbox that holds at most limit bytes. It drops what is more, as a network card does whose queue is full.
func New(limit int) *Outbox { return &Outbox{limit: limit} }

// Put takes output of the running epoch. If it returns true the caller emits the item now; otherwise the Outbox has copied it.
func (o *Outbox) Put(it Item) (now bool) {
	if o.opened {
		o.leaking = true
		if len(o.ready) == 0 {
			return true
		}
		it.Data = o.slab.Keep(it.Data) // behind what is still on its way
		o.ready = append(o.ready, it)
		return false
	}
	if o.held+len(it.Data) > o.limit {
		return false
	}
	o.held += len(it.Data)
	r := &o.running
	if it.Channel == Network {
		r.frames = append(r.frames, checkpoint.Frame{NIC: it.Card, Data: o.slab.Keep(it.Data)})
		return false
	}
	if last := len(r.texts) - 1; last >= 0 {
		if t := &r.texts[last]; t.channel == it.Channel && t.after == len(r.frames) && len(t.data) < textBytes {
			t.data = append(t.data, it.Data...)
			return false
		}
	}
	r.texts = append(r.texts, text{it.Channel, len(r.frames), o.slab.Keep(it.Data)})
	return false
}

// Slab is room for copies of small pieces of output or input, which would otherwise need memory of their own each.
type Slab struct{ room []byte }

// Keep copies p.
func (s *Slab) Keep(p []byte) []byte {
	if len(p) > len(s.room) {
		if len(p) > slabBytes/4 {
			return slices.Clone(p)
		}
		s.room = make([]byte, slabBytes)
	}
	kept := s.room[:len(p):len(p)]
	s.room = s.room[len(p):]
	copy(kept, p)
	return kept
}

// Seal ends the running epoch and returns the frames that wait for its acknowledgement. The caller must not change them.
func (o *Outbox) Seal(number raftstate.Epoch) []checkpoint.Frame {
	if o.last = number; o.leaking {
		o.left, o.leaking = number, false
	}
	if !o.Waiting() {
		return nil
	}
	e := o.running
	o.running = epoch{}
	e.number = number
	for i := range e.frames {
		e.frames[i].Epoch = number
	}
	o.sealed = append(o.sealed, e)
	return e.frames
}

// Hold makes output wait from now on.
func (o *Outbox) Hold() { o.opened = false }

// Open lets out all that is held and, from now on, output at once.
func (o *Outbox) Open() {
	o.opened = true
	for i := range o.sealed {
		o.letOut(&o.sealed[i])
	}
	o.leaking = o.leaking || o.Waiting()
	o.letOut(&o.running)
	o.sealed, o.running = nil, epoch{}
}

// Release lets out what is held of epochs up to one.
func (o *Outbox) Release(upTo raftstate.Epoch) {
	n := 0
	for ; n < len(o.sealed) && o.sealed[n].number <= upTo; n++ {
		o.letOut(&o.sealed[n])
	}
	o.sealed = slices.Delete(o.sealed, 0, n)
}

// Unsealed are the frames of the running epoch that are held. They are the caller's to read until the next call of another method.
func (o *Outbox) Unsealed() []checkpoint.Frame { return o.running.frames }

// Agree lets out the first of those frames, which the replica has sent too. Text stays, also from between them. No sealed epoch may be waiting.
func (o *Outbox) Agree(frames int) {
	r := &o.running
	o.letOut(&epoch{frames: r.frames[:frames]})
	r.frames = slices.Delete(r.frames, 0, frames)
	for i := range r.texts {
		r.texts[i].after = max(0, r.texts[i].after-frames)
	}
	o.agreed = o.last + 1
}

// Agreed is the newest epoch of which any output was let out by Agree; 0: none was. Left does not count that.
func (o *Outbox) Agreed() raftstate.Epoch { return o.agreed }

// letOut moves an epoch's output to what may leave, in the order in which it was emitted.
func (o *Outbox) letOut(e *epoch) {
	o.left = max(o.left, e.number)
	o.ready = slices.Grow(o.ready, len(e.frames)+len(e.texts))
	next := 0
	frames := func(upTo int) {
		for ; next < upTo; next++ {
			f := &e.frames[next]
			o.held -= len(f.Data)
			o.ready = append(o.ready, Item{Card: f.NIC, Data: f.Data})
		}
	}
	for _, t := range e.texts {
		frames(t.after)
		o.held -= len(t.data)
		o.ready = append(o.ready, Item{Channel: t.channel, Data: t.data})
	}
	frames(len(e.frames))
}

// Drop forgets all output. Nothing leaves any more.
func (o *Outbox) Drop() {
	*o = Outbox{limit: o.limit, emitting: o.emitting, last: o.last, left: o.left, leaking: o.leaking, agreed: o.agreed}
}

// Left is the newest epoch of which any output was let out, for whatever reason; 0: none was. It is noted here, and not where that is decided, so
// that it would show a wrong decision.
func (o *Outbox) Left() raftstate.Epoch {
	if o.leaking {
		return o.last + 1
	}
	return o.left
}

// Next returns up to most items that may leave, oldest first. The caller emits them and then calls Done; until
// then the items are his. Next returns nothing while another caller is at work, so that items leave in order whoever emits them.
func (o *Outbox) Next(most int) []Item {
	if o.emitting || len(o.ready) == 0 {
		return nil
	}
	o.taken = min(most, len(o.ready))
	o.emitting = true
	return o.ready[:o.taken:o.taken]
}

// Done ends the emission of what Next has returned.
func (o *Outbox) Done() {
	o.emitting = false
	clear(o.ready[:o.taken])
	if o.taken == len(o.ready) {
		o.ready = o.ready[:0] // its memory is used again
	} else {
		o.ready = o.ready[o.taken:]
	}
	o.taken = 0
}

// Leaving reports whether something may leave, or is on its way.
func (o *Outbox) Leaving() bool { return o.emitting || len(o.ready) > 0 }

// Waiting reports whether output of the running epoch is held.
func (o *Outbox) Waiting() bool { return len(o.running.frames) > 0 || len(o.running.texts) > 0 }

// Held counts the items that wait for an acknowledgement.
func (o *Outbox) Held() int {
	n := len(o.running.frames) + len(o.running.texts)
	for i := range o.sealed {
		n += len(o.sealed[i].frames) + len(o.sealed[i].texts)
	}
	return n
}
