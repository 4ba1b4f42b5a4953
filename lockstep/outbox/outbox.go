// Package outbox implements output commit: it holds a guest's output until the replica has the state that produced it.
//
// The caller reports to an Outbox when an epoch ends, which epoch the replica has acknowledged, and whether output must
// be held at all. The Outbox returns the output that may leave, in the order in which the guest emitted it; only Agree
// lets frames overtake text. It does no I/O and has no clock. The caller must serialize all calls with its own lock.
package outbox

import (
	"slices"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/vmm/platform"
)

// Channel identifies the destination of an Item.
type Channel uint8

const (
	Network Channel = iota
	Console
	Agent   // the guest agent's channel
	Receipt // not guest output: a marker whose sender wants to know when it is released
)

// Item is a piece of output.
type Item struct {
	Channel Channel
	NIC     uint8 // set only for a frame
	Data    []byte

	acked bool // a frame that the replica has, so that its buffer is free once it is emitted
}

// Outbox buffers the output of one guest. Create it with New. It holds all output until Open.
type Outbox struct {
	limit   int
	opened  bool
	current epoch
	sealed  []epoch // captured but not yet released, in ascending order
	held    int     // bytes in current and sealed

	ready    []Item // released items, oldest first; they stay until Done
	taken    int    // number of leading items of ready that Next has returned
	emitting bool   // the caller of Next has not called Done yet

	last            raftstate.Epoch // the latest sealed epoch
	released        raftstate.Epoch // the latest sealed epoch with released output
	currentReleased bool            // output of the current epoch was released
	agreed          raftstate.Epoch // the latest epoch with output released by Agree

	slab platform.Slab
}

// epoch is the guest's output in one epoch. Frames have their own list because they are sent to the replica, which
// retransmits them after a failover. Text is read on this host and is not replicated.
type epoch struct {
	number raftstate.Epoch
	frames []checkpoint.Frame
	texts  []text
	acked  bool
}

type text struct {
	channel Channel
	after   int // number of the epoch's frames that precede it
	data    []byte
}

// textBytes is the size up to which consecutive text is merged into one item. A guest may write to its serial port byte
// by byte, and one item per byte would multiply the memory needed.
const textBytes = 4096

// New returns an Outbox that holds at most limit bytes. It drops further output, like a NIC whose queue is full.
func New(limit int) *Outbox { return &Outbox{limit: limit} }

// Put adds output of the current epoch. If it returns true, the caller must emit the item immediately. Otherwise the
// Outbox has copied the item, or dropped it because of the limit.
func (o *Outbox) Put(it Item) (now bool) {
	if o.opened {
		o.currentReleased = true
		if len(o.ready) == 0 {
			return true
		}
		it.Data = o.slab.Keep(it.Data) // queue it behind output that is still being emitted
		o.ready = append(o.ready, it)
		return false
	}
	if o.held+len(it.Data) > o.limit {
		return false
	}
	o.held += len(it.Data)
	r := &o.current
	if it.Channel == Network {
		r.frames = append(r.frames, checkpoint.Frame{NIC: it.NIC, Data: o.slab.Keep(it.Data)})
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

// Seal ends the current epoch and returns the frames that wait for its acknowledgement. The caller must not modify
// them, nor read them after Release.
func (o *Outbox) Seal(number raftstate.Epoch) []checkpoint.Frame {
	if o.last = number; o.currentReleased {
		o.released, o.currentReleased = number, false
	}
	if !o.Waiting() {
		return nil
	}
	e := o.current
	o.current = epoch{}
	e.number = number
	for i := range e.frames {
		e.frames[i].Epoch = number
	}
	o.sealed = append(o.sealed, e)
	return e.frames
}

// Hold causes further output to be held.
func (o *Outbox) Hold() { o.opened = false }

// Open releases all held output and lets further output leave immediately.
func (o *Outbox) Open() {
	o.opened = true
	for i := range o.sealed {
		o.releaseEpoch(&o.sealed[i])
	}
	o.currentReleased = o.currentReleased || o.Waiting()
	o.releaseEpoch(&o.current)
	o.sealed, o.current = nil, epoch{}
}

// Release releases the held output of all epochs up to and including upTo.
func (o *Outbox) Release(upTo raftstate.Epoch) {
	n := 0
	for ; n < len(o.sealed) && o.sealed[n].number <= upTo; n++ {
		o.sealed[n].acked = true
		o.releaseEpoch(&o.sealed[n])
	}
	o.sealed = slices.Delete(o.sealed, 0, n)
}

// Unsealed returns the held frames of the current epoch. The caller may read them until it calls another method.
func (o *Outbox) Unsealed() []checkpoint.Frame { return o.current.frames }

// Agree releases the given number of frames from the start of Unsealed, because the replica has sent them too. Text
// stays held, even text emitted between those frames. There must be no unreleased sealed epoch.
func (o *Outbox) Agree(frames int) {
	r := &o.current
	o.releaseEpoch(&epoch{frames: r.frames[:frames]})
	r.frames = slices.Delete(r.frames, 0, frames)
	for i := range r.texts {
		r.texts[i].after = max(0, r.texts[i].after-frames)
	}
	o.agreed = o.last + 1
}

// Agreed returns the latest epoch with output released by Agree, or 0. Released does not count such output.
func (o *Outbox) Agreed() raftstate.Epoch { return o.agreed }

// releaseEpoch appends an epoch's output to ready, in the order in which it was emitted.
func (o *Outbox) releaseEpoch(e *epoch) {
	o.released = max(o.released, e.number)
	o.ready = slices.Grow(o.ready, len(e.frames)+len(e.texts))
	next := 0
	frames := func(upTo int) {
		for ; next < upTo; next++ {
			f := &e.frames[next]
			o.held -= len(f.Data)
			o.ready = append(o.ready, Item{NIC: f.NIC, Data: f.Data, acked: e.acked})
		}
	}
	for _, t := range e.texts {
		frames(t.after)
		o.held -= len(t.data)
		o.ready = append(o.ready, Item{Channel: t.channel, Data: t.data})
	}
	frames(len(e.frames))
}

// Drop discards all output. No more output leaves.
func (o *Outbox) Drop() {
	*o = Outbox{limit: o.limit, emitting: o.emitting, last: o.last, released: o.released, currentReleased: o.currentReleased, agreed: o.agreed}
}

// Released returns the latest epoch with any released output, whatever the reason, or 0. It is tracked here rather than
// where releases are decided, so that it would expose a wrong decision.
func (o *Outbox) Released() raftstate.Epoch {
	if o.currentReleased {
		return o.last + 1
	}
	return o.released
}

// Next returns at most the given number of released items, oldest first. The caller owns them until it has emitted them
// and called Done. Until then Next returns nothing to other callers, so that items leave in order whichever goroutine
// emits them.
func (o *Outbox) Next(limit int) []Item {
	if o.emitting || len(o.ready) == 0 {
		return nil
	}
	o.taken = min(limit, len(o.ready))
	o.emitting = true
	return o.ready[:o.taken:o.taken]
}

// Done records that the items returned by Next have been emitted.
func (o *Outbox) Done() {
	o.emitting = false
	for _, it := range o.ready[:o.taken] {
		if it.acked {
			platform.RecycleChunk(it.Data)
		}
	}
	clear(o.ready[:o.taken])
	if o.taken == len(o.ready) {
		o.ready = o.ready[:0] // reuse the backing array
	} else {
		o.ready = o.ready[o.taken:]
	}
	o.taken = 0
}

// Emitting reports whether any released output is queued or being emitted.
func (o *Outbox) Emitting() bool { return o.emitting || len(o.ready) > 0 }

// Waiting reports whether output of the current epoch is held.
func (o *Outbox) Waiting() bool { return len(o.current.frames) > 0 || len(o.current.texts) > 0 }

// Held returns the number of items that are waiting for an acknowledgement.
func (o *Outbox) Held() int {
	n := len(o.current.frames) + len(o.current.texts)
	for i := range o.sealed {
		n += len(o.sealed[i].frames) + len(o.sealed[i].texts)
	}
	return n
}
