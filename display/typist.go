package display

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"
)

const (
	// againFor is how long input is given again to a guest that is away. Nobody expects a key to arrive later than that.
	againFor = 20 * time.Second
	// sendEvery is the pause between two requests with input: members limit them.
	sendEvery = 100 * time.Millisecond
	// waitingMax bounds the events that wait for their turn.
	waitingMax = 4096
)

// Typist brings one viewer's events to a guest: in their order, and each once.
type Typist struct {
	source       Source
	viewer, sent uint64
	wake         chan struct{} // capacity 1

	mu      sync.Mutex
	waiting []Event
	last    Event // that was added
}

// NewTypist makes one.
func NewTypist(s Source) *Typist {
	return &Typist{source: s, viewer: 1 + rand.Uint64N(1<<52), wake: make(chan struct{}, 1)}
}

// Send returns when the guest has the events for good. After an error it may have some of them.
func (t *Typist) Send(ctx context.Context, events []Event) error {
	for len(events) > 0 {
		in := Input{Viewer: t.viewer, First: t.sent + 1, Events: events[:min(len(events), MaxEvents)]}
		t.sent, events = t.sent+uint64(len(in.Events)), events[len(in.Events):]
		if err := t.send(ctx, in); err != nil {
			return err
		}
	}
	return nil
}

func (t *Typist) send(ctx context.Context, in Input) error {
	ctx, cancel := context.WithTimeout(ctx, againFor)
	defer cancel()
	for {
		if err := t.source.Give(ctx, in); !errors.Is(err, ErrAway) || sleep(ctx, sendEvery) != nil {
			return err
		}
	}
}

// Add has Run send an event. It does not wait.
func (t *Typist) Add(e Event) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.last = e
	switch n := len(t.waiting); {
	case n > 0 && t.waiting[n-1].continuedBy(e):
		t.waiting[n-1].DX += e.DX
		t.waiting[n-1].DY += e.DY
	case n >= waitingMax:
		return fmt.Errorf("%d events are already queued for the guest", n)
	default:
		t.waiting = append(t.waiting, e)
	}
	select {
	case t.wake <- struct{}{}:
	default:
	}
	return nil
}

// continuedBy reports that two events are one motion.
func (e Event) continuedBy(next Event) bool {
	sum := Event{DX: e.DX + next.DX, DY: e.DY + next.DY}
	return e.moves() && next.moves() && e.Hold == next.Hold && e.Buttons == next.Buttons && sum.Check() == nil
}

// take returns what waits. Without that it returns what is held, if remind says so.
func (t *Typist) take(remind bool) (events []Event) {
	t.mu.Lock()
	defer t.mu.Unlock()
	events, t.waiting = t.waiting, nil
	if len(events) == 0 && remind && t.last.holds() {
		return []Event{{Hold: t.last.Hold, Buttons: t.last.Buttons}}
	}
	return events
}

// Run sends what is added. When the viewer has gone it sends the rest, lets go of what is held, and returns. lost hears of events that may not
// have arrived. Those behind them are dropped as well: half a password with its Enter is worse than none.
func (t *Typist) Run(ctx context.Context, gone <-chan struct{}, lost func(error)) {
	for over := false; !over; {
		remind := false
		select {
		case <-t.wake:
		case <-time.After(time.Second):
			remind = true
		case <-gone:
			over = true
		}
		events := t.take(remind || over)
		if over && len(events) > 0 && events[len(events)-1].holds() {
			events = append(events, Event{})
		}
		if err := t.Send(ctx, events); err != nil && ctx.Err() == nil {
			t.take(false)
			lost(err)
		}
		over = over || sleep(ctx, sendEvery) != nil
	}
}
