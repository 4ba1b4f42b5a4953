package dataplane

import (
	"context"
	"encoding/json"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pollux-ha/pollux/vmm"
)

// frozenGuest is a guest's agent as a thawer meets it.
type frozenGuest struct {
	thawer thawer
	mu     sync.Mutex // what follows changes while the thawer runs
	silent int        // questions that get no answer
	away   error      // why it can't be asked
	seen
}

// seen is the state that a test checks.
type seen struct {
	frozen bool
	asked  int
	ended  int // times that it was noted
}

func newFrozenGuest(t *testing.T) *frozenGuest {
	g := &frozenGuest{thawer: newThawer()}
	g.thawer.checkAgent = func() error {
		g.mu.Lock()
		defer g.mu.Unlock()
		return g.away
	}
	g.thawer.onThawed = func(string) {
		g.mu.Lock()
		defer g.mu.Unlock()
		g.ended++
	}
	g.thawer.query = func(_ context.Context, command string) (json.RawMessage, error) {
		g.mu.Lock()
		defer g.mu.Unlock()
		g.asked++
		if g.silent > 0 {
			g.silent--
			return nil, errors.New("no answer")
		}
		switch command {
		case "freeze-status":
			if g.frozen {
				return json.RawMessage(`"frozen"`), nil
			}
			return json.RawMessage(`"thawed"`), nil
		case "thaw":
			g.frozen = false
			return json.RawMessage("1"), nil
		}
		t.Errorf("the agent is asked to %s", command)
		return nil, nil
	}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() { g.thawer.run(ctx); close(done) }()
	t.Cleanup(func() { cancel(); <-done })
	return g
}

// set changes the guest.
func (g *frozenGuest) set(frozen bool, away error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.frozen, g.away = frozen, away
}

// after lets time pass, and returns the resulting state of the guest.
func (g *frozenGuest) after(d time.Duration) (s seen) {
	time.Sleep(d)
	synctest.Wait()
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.seen
}

func thaws(t *testing.T, name string, f func(t *testing.T, g *frozenGuest)) {
	t.Run(name, func(t *testing.T) { synctest.Test(t, func(t *testing.T) { f(t, newFrozenGuest(t)) }) })
}

func TestFreezeEnds(t *testing.T) {
	thaws(t, "at its limit", func(t *testing.T, g *frozenGuest) {
		g.thawer.schedule(time.Minute)
		g.set(true, nil)
		now := g.after(59 * time.Second)
		if s := g.thawer.state(); !now.frozen || s == nil || time.Until(s.Until) != time.Second {
			t.Fatalf("frozen %v, reported %+v", now.frozen, s)
		}
		now = g.after(time.Second)
		if s := g.thawer.state(); now.frozen || s == nil || !s.Until.IsZero() || !s.Ended.Equal(time.Now()) || s.Why != thawReasonTimeout || now.ended != 1 {
			t.Fatalf("frozen %v, reported %+v, noted %v", now.frozen, s, now.ended)
		}
		g.thawer.schedule(0) // the caller that froze them has been notified
		if s := g.thawer.state(); s != nil {
			t.Errorf("reported %+v", s)
		}
	})
	thaws(t, "by the caller that requested it", func(t *testing.T, g *frozenGuest) {
		g.thawer.schedule(time.Minute)
		g.after(time.Second)
		g.thawer.schedule(0)
		now := g.after(time.Hour)
		if now.asked != 0 || now.ended != 0 {
			t.Errorf("asked %d times, noted %v", now.asked, now.ended)
		}
	})
	thaws(t, "behind the process's back", func(t *testing.T, g *frozenGuest) {
		g.thawer.schedule(time.Minute)
		now := g.after(time.Hour)
		if now.asked != 1 || now.ended != 0 || g.thawer.state() != nil {
			t.Errorf("asked %d times, noted %v, reported %+v", now.asked, now.ended, g.thawer.state())
		}
	})
	thaws(t, "when the guest is to shut down", func(t *testing.T, g *frozenGuest) {
		g.thawer.schedule(time.Hour)
		g.set(true, nil)
		g.thawer.thawNow()
		if now := g.after(0); now.frozen {
			t.Error("it can't write, and won't end")
		}
		g.set(true, nil)
		g.thawer.moved()
		g.thawer.thawNow() // nothing is known yet
		if now := g.after(0); !now.frozen {
			t.Error("asked too soon")
		}
	})
	thaws(t, "after a failover", func(t *testing.T, g *frozenGuest) {
		g.set(true, nil)
		g.thawer.moved()
		now := g.after(thawMoveDelay)
		if s := g.thawer.state(); now.frozen || s == nil || s.Why != thawReasonMoved || now.ended != 1 {
			t.Errorf("frozen %v, reported %+v, noted %v", now.frozen, s, now.ended)
		}
	})
	thaws(t, "although the agent is busy with the freeze", func(t *testing.T, g *frozenGuest) {
		g.set(true, nil)
		g.silent = 4
		g.thawer.moved()
		now := g.after(thawMoveDelay + 15*time.Second)
		if now.frozen {
			t.Error("still frozen")
		}
	})
	thaws(t, "although the agent is away for long", func(t *testing.T, g *frozenGuest) {
		g.thawer.schedule(time.Minute)
		g.set(true, vmm.ErrNoAgent)
		g.after(3 * time.Hour)
		g.set(true, nil)
		now := g.after(maxThawBackoff)
		if now.frozen {
			t.Error("still frozen")
		}
	})
}

func TestNothingIsFrozen(t *testing.T) {
	thaws(t, "a guest without an agent", func(t *testing.T, g *frozenGuest) {
		g.set(false, vmm.ErrNoAgent)
		g.thawer.moved()
		g.after(time.Minute)
		g.set(false, nil)
		now := g.after(time.Hour)
		if now.asked != 0 {
			t.Errorf("asked %d times", now.asked)
		}
	})
	thaws(t, "an agent that never answers", func(t *testing.T, g *frozenGuest) {
		g.silent = 1000
		g.thawer.moved()
		now := g.after(24 * time.Hour)
		if now.asked != maxThawQueries {
			t.Errorf("asked %d times", now.asked)
		}
	})
	thaws(t, "a process that runs the guest no more", func(t *testing.T, g *frozenGuest) {
		g.thawer.schedule(time.Minute)
		g.set(true, errNotRunningHere)
		g.thawer.moved()
		now := g.after(time.Hour)
		if now.asked != 0 || g.thawer.state() != nil {
			t.Errorf("asked %d times, reported %+v", now.asked, g.thawer.state())
		}
	})
}
