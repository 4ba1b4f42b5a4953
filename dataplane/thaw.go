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
	thawMoveDelay  = time.Second // delay after a move before the agent is queried
	minThawBackoff = time.Second // between two attempts
	maxThawBackoff = time.Minute
	maxThawQueries = 8 // unanswered queries after a move before the guest counts as not frozen
)

// Reasons for which a process thaws file systems.
const (
	thawReasonTimeout  = "the freeze timed out"
	thawReasonMoved    = "the guest has moved to another host"
	thawReasonShutdown = "the guest was to shut down"
)

// thawer keeps a freeze of the guest's file systems from outliving its requester. The primary thaws them at the time
// limit, and right after a failover or switchover, because the freeze was for a copy of the other host's disk. It asks
// the agent whether they are frozen, since the process that froze them may be gone.
type thawer struct {
	checkAgent func() error // returns why the agent is unreachable, or nil
	query      func(ctx context.Context, command string) (json.RawMessage, error)
	onThawed   func(why string)
	wake       chan struct{} // capacity 1

	mu          sync.Mutex
	seq         uint64    // incremented by each command and move, which invalidates older attempts
	due         time.Time // of the next attempt; zero if none
	why         string
	knownFrozen bool // file systems are frozen, as far as this process knows
	tries       int
	freeze      ipc.Freeze
}

func newThawer() thawer { return thawer{wake: make(chan struct{}, 1)} }

// schedule schedules a thaw after d. Zero means that the file systems are already thawed.
func (t *thawer) schedule(d time.Duration) {
	t.begin(func(now time.Time) {
		if d > 0 {
			t.due, t.why, t.knownFrozen = now.Add(d), thawReasonTimeout, true
			t.freeze.Until = t.due.Round(0)
		}
	})
}

// moved is called when the process starts or stops running the guest.
func (t *thawer) moved() {
	t.begin(func(now time.Time) { t.due, t.why = now.Add(thawMoveDelay), thawReasonMoved })
}

// thawNow triggers a thaw now if the file systems are known to be frozen, because a guest must write to shut down.
func (t *thawer) thawNow() {
	t.mu.Lock()
	if t.knownFrozen {
		t.due, t.why = time.Now(), thawReasonShutdown
	}
	t.mu.Unlock()
	t.notify()
}

func (t *thawer) begin(set func(now time.Time)) {
	t.mu.Lock()
	t.seq++
	t.due, t.why, t.knownFrozen, t.tries, t.freeze = time.Time{}, "", false, 0, ipc.Freeze{}
	set(time.Now())
	t.mu.Unlock()
	t.notify()
}

func (t *thawer) notify() {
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
		due, seq, knownFrozen := t.due, t.seq, t.knownFrozen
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
		t.finishAttempt(seq, knownFrozen || frozen, frozen, err)
	}
}

// attempt thaws the file systems if they are frozen, and reports whether they were.
func (t *thawer) attempt(ctx context.Context) (frozen bool, err error) {
	if err := t.checkAgent(); err != nil {
		return false, err
	}
	answer, err := t.query(ctx, "freeze-status")
	if err != nil {
		return false, err
	}
	var state string
	if json.Unmarshal(answer, &state) != nil || state != "frozen" {
		return false, nil //nolint:nilerr // an agent that answers something else has nothing to thaw
	}
	_, err = t.query(ctx, "thaw")
	return true, err
}

// finishAttempt records the result of an attempt, and schedules a retry if necessary.
func (t *thawer) finishAttempt(seq uint64, knownFrozen, thawed bool, err error) {
	t.mu.Lock()
	if t.seq != seq {
		t.mu.Unlock()
		return
	}
	t.knownFrozen = knownFrozen
	t.tries++
	done := err == nil || errors.Is(err, errNotRunningHere) || !knownFrozen && (errors.Is(err, vmm.ErrNoAgent) || t.tries >= maxThawQueries)
	why := t.why
	if done {
		t.due, t.freeze.Until = time.Time{}, time.Time{}
		if thawed = thawed && err == nil; thawed {
			t.freeze.Ended, t.freeze.Why = time.Now().Round(0), why
		}
	} else {
		t.due = time.Now().Add(min(minThawBackoff<<min(t.tries-1, 10), maxThawBackoff))
	}
	t.mu.Unlock()
	if done && thawed {
		t.onThawed(why)
	}
}

// openThawer connects the thawer to the guest's agent.
func (p *process) openThawer() {
	p.thaw.checkAgent = func() error {
		if p.agent == nil || p.roles.Engine() == nil {
			return errNotRunningHere
		}
		_, err := p.machine.AgentInput(nil)
		return err
	}
	p.thaw.query = func(ctx context.Context, command string) (json.RawMessage, error) { return p.agent.Do(ctx, command) }
	p.thaw.onThawed = func(why string) {
		p.log.Warn("the guest's file systems were frozen, and are thawed", zap.String("why", why))
		p.events.Note(audit.Operator, map[string]any{"order": ipc.CommandThaw, "outcome": "thawed", "reason": why})
		p.notifyChange("")
	}
}

// addFreezeStatus adds the freeze state to a primary's status.
func (p *process) addFreezeStatus(s *ipc.Status) {
	if s.Role != ipc.RolePrimary {
		return
	}
	s.Freeze = p.thaw.state()
}
