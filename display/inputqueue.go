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
	// retryTimeout is how long input is retried while the guest is unavailable. Users don't expect a key to arrive
	// later than that.
	retryTimeout = 20 * time.Second
	// sendInterval is the pause between input requests, which members rate-limit.
	sendInterval = 100 * time.Millisecond
	// maxQueued limits the queued events.
	maxQueued = 4096
)

// InputQueue delivers one viewer's events to a guest, in order and each once.
type InputQueue struct {
	source       Source
	viewer, sent uint64
	wake         chan struct{} // capacity 1

	mu      sync.Mutex
	waiting []Event
	last    Event // the last one added
}

// NewInputQueue returns a queue with a new random viewer ID.
func NewInputQueue(s Source) *InputQueue {
	return &InputQueue{source: s, viewer: 1 + rand.Uint64N(1<<52), wake: make(chan struct{}, 1)}
}

// Send returns once the events are committed. After an error the guest may have received some of them.
func (t *InputQueue) Send(ctx context.Context, events []Event) error {
	for len(events) > 0 {
		in := Input{Viewer: t.viewer, First: t.sent + 1, Events: events[:min(len(events), MaxEvents)]}
		t.sent, events = t.sent+uint64(len(in.Events)), events[len(in.Events):]
		if err := t.send(ctx, in); err != nil {
			return err
		}
	}
	return nil
}

func (t *InputQueue) send(ctx context.Context, in Input) error {
	ctx, cancel := context.WithTimeout(ctx, retryTimeout)
	defer cancel()
	for {
		if err := t.source.SendInput(ctx, in); !errors.Is(err, ErrUnavailable) || sleep(ctx, sendInterval) != nil {
			return err
		}
	}
}

// Add queues an event for Run. It does not block.
func (t *InputQueue) Add(e Event) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.last = e
	switch n := len(t.waiting); {
	case n > 0 && t.waiting[n-1].continuedBy(e):
		t.waiting[n-1].DX += e.DX
		t.waiting[n-1].DY += e.DY
	case n >= maxQueued:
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

// continuedBy reports whether two events can be merged into one motion.
func (e Event) continuedBy(next Event) bool {
	sum := Event{DX: e.DX + next.DX, DY: e.DY + next.DY}
	return e.moves() && next.moves() && e.Hold == next.Hold && e.Buttons == next.Buttons && sum.Check() == nil
}

// take returns the queued events. If there are none and keepHeld is true, it returns an event that repeats what is
// held.
func (t *InputQueue) take(keepHeld bool) (events []Event) {
	t.mu.Lock()
	defer t.mu.Unlock()
	events, t.waiting = t.waiting, nil
	if len(events) == 0 && keepHeld && t.last.holds() {
		return []Event{{Hold: t.last.Hold, Buttons: t.last.Buttons}}
	}
	return events
}

// Run sends queued events. When gone is closed, it sends the rest, releases what is held, and returns. It calls lost if
// events may not have arrived, and then drops those queued behind them: half a password followed by Enter is worse than
// none.
func (t *InputQueue) Run(ctx context.Context, gone <-chan struct{}, lost func(error)) {
	for done := false; !done; {
		keepHeld := false
		select {
		case <-t.wake:
		case <-time.After(time.Second):
			keepHeld = true
		case <-gone:
			done = true
		}
		events := t.take(keepHeld || done)
		if done && len(events) > 0 && events[len(events)-1].holds() {
			events = append(events, Event{})
		}
		if err := t.Send(ctx, events); err != nil && ctx.Err() == nil {
			t.take(false)
			lost(err)
		}
		done = done || sleep(ctx, sendInterval) != nil
	}
}
