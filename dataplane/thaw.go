package dataplane

import (
	"context"
	"encoding/json"
	"errors"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/vmm"
)

const (
	thawSettle   = time.Second // delay after a move before the agent is queried
	thawPauseMin = time.Second // between two attempts
	thawPauseMax = time.Minute
	thawLooks    = 8 // unanswered queries after a move before the guest counts as not frozen
)

// Reasons for which a process thaws file systems.
const (
	thawLimit = "the freeze timed out"
	thawMoved = "the guest has moved to another host"
	thawEnds  = "the guest was to shut down"
)

// thawer keeps a freeze of the guest's file systems from outliving its requester. The primary thaws them at the time
// limit, and right after a failover or switchover, because the freeze was for a copy of the other host's disk. It asks
// the agent whether they are frozen, since the process that froze them may be gone.
type thawer struct {
	here  func() error // returns why the agent is unreachable, or nil
	ask   func(ctx context.Context, command string) (json.RawMessage, error)
	ended func(why string)
	wake  chan struct{} // capacity 1

	mu     sync.Mutex
	turn   uint64    // incremented by each command and move, which invalidates older attempts
	due    time.Time // of the next attempt; zero if none
	why    string
	known  bool // file systems are frozen, as far as this process knows
	tries  int
	freeze ipc.Freeze
}

func newThawer() thawer { return thawer{wake: make(chan struct{}, 1)} }

// limit schedules a thaw after d. Zero means that the file systems are already thawed.
func (t *thawer) limit(d time.Duration) {
	t.begin(func(now time.Time) {
		if d > 0 {
			t.due, t.why, t.known = now.Add(d), thawLimit, true
			t.freeze.Until = t.due.Round(0)
		}
	})
}

// moved is called when the process starts or stops running the guest.
func (t *thawer) moved() {
	t.begin(func(now time.Time) { t.due, t.why = now.Add(thawSettle), thawMoved })
}

// hurry triggers a thaw now if the file systems are known to be frozen, because a guest must write to shut down.
func (t *thawer) hurry() {
	t.mu.Lock()
	if t.known {
		t.due, t.why = time.Now(), thawEnds
	}
	t.mu.Unlock()
	t.poke()
}

func (t *thawer) begin(set func(now time.Time)) {
	t.mu.Lock()
	t.turn++
	t.due, t.why, t.known, t.tries, t.freeze = time.Time{}, "", false, 0, ipc.Freeze{}
	set(time.Now())
	t.mu.Unlock()
	t.poke()
}

func (t *thawer) poke() {
	select {
	case t.wake <- struct{}{}:
	default:
	}
}

// state returns the freeze status to report, or nil.
func (t *thawer) state() *ipc.Freeze {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.freeze == (ipc.Freeze{}) {
		return nil
	}
	f := t.freeze
	return &f
}

func (t *thawer) run(ctx context.Context) {
	for {
		t.mu.Lock()
		due, turn, known := t.due, t.turn, t.known
		t.mu.Unlock()
		var when <-chan time.Time
		if !due.IsZero() {
			when = time.After(time.Until(due))
		}
		select {
		case <-ctx.Done():
			return
		case <-t.wake:
			continue
		case <-when:
		}
		frozen, err := t.attempt(ctx)
		t.settle(turn, known || frozen, frozen, err)
	}
}

// attempt thaws the file systems if they are frozen, and reports whether they were.
func (t *thawer) attempt(ctx context.Context) (frozen bool, err error) {
	if err := t.here(); err != nil {
		return false, err
	}
	answer, err := t.ask(ctx, "freeze-status")
	if err != nil {
		return false, err
	}
	var state string
	if json.Unmarshal(answer, &state) != nil || state != "frozen" {
		return false, nil //nolint:nilerr // an agent that answers something else has nothing to thaw
	}
	_, err = t.ask(ctx, "thaw")
	return true, err
}

// settle records the result of an attempt, and schedules a retry if necessary.
func (t *thawer) settle(turn uint64, known, thawed bool, err error) {
	t.mu.Lock()
	if t.turn != turn {
		t.mu.Unlock()
		return
	}
	t.known = known
	t.tries++
	over := err == nil || errors.Is(err, errNotHere) || !known && (errors.Is(err, vmm.ErrNoAgent) || t.tries >= thawLooks)
	why := t.why
	if over {
		t.due, t.freeze.Until = time.Time{}, time.Time{}
		if thawed = thawed && err == nil; thawed {
			t.freeze.Ended, t.freeze.Why = time.Now().Round(0), why
		}
	} else {
		t.due = time.Now().Add(min(thawPauseMin<<min(t.tries-1, 10), thawPauseMax))
	}
	t.mu.Unlock()
	if over && thawed {
		t.ended(why)
	}
}

// openThawer connects the thawer to the guest's agent.
func (p *process) openThawer() {
	p.thaw.here = func() error {
		if p.agent == nil || p.roles.Engine() == nil {
			return errNotHere
		}
		_, err := p.machine.AgentInput(nil)
		return err
	}
	p.thaw.ask = func(ctx context.Context, command string) (json.RawMessage, error) { return p.agent.Do(ctx, command) }
	p.thaw.ended = func(why string) {
		p.log.Warn("the guest's file systems were frozen, and are thawed", zap.String("why", why))
		p.events.Note(audit.Operator, map[string]any{"order": ipc.OrderThaw, "outcome": "thawed", "reason": why})
		p.change("")
	}
}

// tellFreeze adds the freeze state to a primary's status.
func (p *process) tellFreeze(s *ipc.Status) {
	if s.Role != ipc.RolePrimary {
		return
	}
	s.Freeze = p.thaw.state()
}
