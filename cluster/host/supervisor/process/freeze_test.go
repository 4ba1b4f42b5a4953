package process

import (
	"context"
	"encoding/json"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/internal/errdefs"
)

// frozen is a guest's process, as its daemon sees it, and the agent behind it.
func frozen(t *testing.T, p *Process, deaf bool) (ask func(string) (json.RawMessage, error), commands *[]string) {
	state, commands := "thawed", new([]string)
	follow := func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		for _, m := range p.commands {
			p.status = &ipc.Status{}
			if s := m.Command.ThawSeconds; s > 0 {
				p.status.Freeze = &ipc.Freeze{Until: time.Now().Add(time.Duration(s * float64(time.Second)))}
			}
		}
		p.commands = nil
	}
	go func() {
		for !deaf {
			select {
			case <-p.exited:
				return
			case <-p.wakeup:
				follow()
			}
		}
	}()
	t.Cleanup(func() { close(p.exited) })
	return func(command string) (json.RawMessage, error) {
		*commands = append(*commands, command)
		switch command {
		case "freeze":
			if p.frozenUntil().IsZero() {
				t.Error("frozen before anybody thaws")
			}
			state = "frozen"
			return json.RawMessage("1"), nil
		case "thaw":
			state = "thawed"
		}
		return json.Marshal(state)
	}, commands
}

func freezes(t *testing.T, name string, f func(*testing.T, *Process)) {
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			f(t, &Process{wakeup: make(chan struct{}, 1), exited: make(chan struct{}), status: &ipc.Status{}})
		})
	})
}

// The guest's process knows when to thaw before anything is frozen.
func TestFreezeHasALimit(t *testing.T) {
	freezes(t, "and ends", func(t *testing.T, p *Process) {
		ask, commands := frozen(t, p, false)
		r, err := p.freeze(t.Context(), 0, ask)
		if err != nil || string(r.Answer) != "1" || time.Duration(r.ThawsInMS)*time.Millisecond > DefaultFreeze || r.ThawsInMS < DefaultFreeze.Milliseconds()-1000 {
			t.Fatalf("%+v, %v", r, err)
		}
		if _, err := p.freeze(t.Context(), time.Hour, ask); !errors.Is(err, errdefs.ErrRefused) || !strings.Contains(err.Error(), "frozen already") {
			t.Errorf("frozen twice: %v", err)
		}
		if _, err := p.thaw(ask); err != nil {
			t.Error(err)
		}
		synctest.Wait()
		if !p.frozenUntil().IsZero() || strings.Join(*commands, " ") != "freeze freeze-status thaw" {
			t.Errorf("still frozen until %v; the agent received %v", p.frozenUntil(), *commands)
		}
	})
	freezes(t, "that had to be used", func(t *testing.T, p *Process) {
		ask, _ := frozen(t, p, false)
		p.status.Freeze = &ipc.Freeze{Ended: time.Now(), Why: "it was late"}
		if _, err := p.thaw(ask); !errors.Is(err, errdefs.ErrRefused) || !strings.Contains(err.Error(), "because it was late") {
			t.Errorf("the caller that made the copy gets %v", err)
		}
		synctest.Wait()
		if _, err := p.thaw(ask); err != nil {
			t.Errorf("a second thaw: %v", err)
		}
	})
	freezes(t, "or does not begin", func(t *testing.T, p *Process) {
		ask, commands := frozen(t, p, true)
		if _, err := p.freeze(t.Context(), time.Minute, ask); !errors.Is(err, errdefs.ErrUnreachable) || len(*commands) != 0 {
			t.Errorf("%v; the agent received %v", err, *commands)
		}
	})
	freezes(t, "and what a failure has left is thawed", func(t *testing.T, p *Process) {
		frozen(t, p, false)
		failed := errors.New("no answer")
		if _, err := p.freeze(t.Context(), time.Hour, func(string) (json.RawMessage, error) { return nil, failed }); !errors.Is(err, failed) {
			t.Error(err)
		}
		synctest.Wait()
		if in := time.Until(p.frozenUntil()); in > failedFreeze {
			t.Errorf("it is thawed in %v", in)
		}
	})
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	p := &Process{wakeup: make(chan struct{}, 1), exited: make(chan struct{})}
	if _, err := p.freeze(ctx, time.Hour, nil); !errors.Is(err, context.Canceled) {
		t.Errorf("given up: %v", err)
	}
}

// Windows ends a freeze after ten seconds. No caller is promised more, and the time that it needs to get ready does not
// count.
func TestFreezeOfWindows(t *testing.T) {
	const getsReady = 70 * time.Second
	for name, c := range map[string]struct {
		info        string // empty: refused
		limit, want time.Duration
	}{
		"Windows":           {`{"id": "mswindows", "name": "Microsoft Windows"}`, 0, 10 * time.Second},
		"Windows, for less": {`{"id": "mswindows"}`, 3 * time.Second, 3 * time.Second},
		"Linux":             {`{"id": "debian"}`, 0, DefaultFreeze - getsReady},
		"an old agent":      {"", 0, DefaultFreeze - getsReady},
	} {
		freezes(t, name, func(t *testing.T, p *Process) {
			others, _ := frozen(t, p, false)
			r, err := p.freezeWithinOSLimit(t.Context(), c.limit, func(command string) (json.RawMessage, error) {
				switch {
				case command == "info" && c.info == "":
					return nil, errdefs.ErrRefused
				case command == "info":
					return json.RawMessage(c.info), nil
				case command == "freeze":
					if time.Sleep(getsReady); time.Until(p.frozenUntil()) <= 0 {
						t.Error("the time limit passed while the guest got ready")
					}
				}
				return others(command)
			})
			synctest.Wait()
			reported, scheduled := time.Duration(r.ThawsInMS)*time.Millisecond, time.Until(p.frozenUntil())
			if err != nil || reported > c.want || reported < c.want-time.Second || (scheduled-reported).Abs() > time.Millisecond {
				t.Errorf("it is reported to end in %v, and ends in %v, not in %v: %v", reported, scheduled, c.want, err)
			}
		})
	}
}

func TestCheckFreeze(t *testing.T) {
	for _, c := range []struct {
		command string
		limit   time.Duration
		ok      bool
	}{
		{"freeze", 0, true}, {"thaw", 0, true}, {"freeze", time.Second, true}, {"freeze", MaxFreeze, true},
		{"freeze", time.Millisecond, false}, {"freeze", -time.Second, false}, {"freeze", MaxFreeze + 1, false}, {"thaw", time.Minute, false},
	} {
		if err := CheckFreeze(c.command, c.limit); (err == nil) != c.ok || err != nil && !errors.Is(err, errdefs.ErrRefused) {
			t.Errorf("%s for %v: %v", c.command, c.limit, err)
		}
	}
}
