package stonith

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/events/eventqueue"
	"github.com/pollux-ha/pollux/cluster/operations"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/internal/taskgroup"
)

// scene is what happens around a fencer, and its record. Host a has a fence agent, whose machine is a directory.
type scene struct {
	silent     bool          // the loser's daemon does not answer
	falters    bool          // its daemon answers every other time
	stopsAfter time.Duration // it answers, and has stopped by then; 0: never
	refuse     int           // how often the cluster refuses
	unknown    int           // how often it permits and the answer is lost
	broken     bool          // the agent is
	reboot     bool
	fenced     bool // by another host, as soon as that is possible

	begun time.Time
	dir   string

	mu  sync.Mutex
	log []string
}

func newScene(t *testing.T, s *scene) *scene {
	t.Helper()
	s.dir = t.TempDir()
	for name, text := range map[string]string{"power": "on\n", "secrets": "password=sesame and more\n"} {
		if err := os.WriteFile(filepath.Join(s.dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return s
}

// fencer returns a Fencer for this scene with the given timeout.
func (s *scene) fencer(ctx context.Context, t *testing.T, when config.FenceWhen, timeout time.Duration) *Fencer {
	t.Helper()
	path, err := filepath.Abs("../../../fencing/fenceagent/testdata/fence_fake")
	if err != nil {
		t.Fatal(err)
	}
	c := config.FenceDevice{
		Agent: path, Parameters: map[string]string{"dir": s.dir}, SecretsFile: filepath.Join(s.dir, "secrets"), Timeout: config.Duration(time.Hour), Retries: new(int), Action: "off",
	}
	if s.reboot {
		c.Action = config.FenceActionReboot
	}
	if s.broken {
		c.Parameters["mode"] = "no-words"
	}
	s.begun = time.Now()
	log := zap.New(stages{zapcore.WarnLevel, s})
	return New(Deps{
		Host: "b", Config: config.Fencing{When: when, Patience: config.Duration(timeout), Hosts: map[string]config.FenceDevice{"a": c}},
		Log: log, Records: eventqueue.New(zap.NewNop()), Tasks: taskgroup.New(ctx), Grace: 15 * time.Second, Propose: s.propose, Acting: s.acting,
		Out: func() []raftstate.Quarantine { return nil },
		Fenced: func(_ context.Context, host string, during time.Duration) string {
			if host != "a" || during != time.Since(s.begun) {
				s.did("who has fenced %s in %v?", host, during)
			}
			return map[bool]string{true: "c"}[s.fenced]
		},
	})
}

// did records a step, after the commands that the agent has received since the last call.
func (s *scene) did(format string, a ...any) {
	commands, _ := os.ReadFile(filepath.Join(s.dir, "log"))
	s.mu.Lock()
	defer s.mu.Unlock()
	for o := range strings.FieldsSeq(string(commands)) {
		if o == "on" || o == "off" {
			s.log = append(s.log, "switch "+o)
		}
	}
	_ = os.Remove(filepath.Join(s.dir, "log"))
	s.log = append(s.log, fmt.Sprintf(format, a...))
}

// stages notes the stages that the fencer logs.
type stages struct {
	zapcore.LevelEnabler
	s *scene
}

func (c stages) With([]zapcore.Field) zapcore.Core { return c }
func (c stages) Sync() error                       { return nil }
func (c stages) Check(e zapcore.Entry, to *zapcore.CheckedEntry) *zapcore.CheckedEntry {
	return to.AddCore(e, c)
}

func (c stages) Write(e zapcore.Entry, fields []zapcore.Field) error {
	m := zapcore.NewMapObjectEncoder()
	for _, f := range fields {
		f.AddTo(m)
	}
	if e.Message == "fencing" {
		c.s.did("%s %s %s after %v", m.Fields["host"], m.Fields["stage"], m.Fields["guest"], time.Since(c.s.begun))
	} else {
		c.s.did("%s: %v", e.Message, m.Fields)
	}
	return nil
}

var losers = []Loser{
	{"g", 5, raftstate.ProcessID{Host: "a", Incarnation: 1}}, {"h", 7, raftstate.ProcessID{Host: "a", Incarnation: 2}},
	{"i", 7, raftstate.ProcessID{Host: "c", Incarnation: 3}}, // which has no device
}

func (s *scene) acting(_ context.Context, host string) ([]raftstate.ProcessID, error) {
	switch {
	case s.silent, s.falters && time.Since(s.begun)%time.Second != 0: // by the clock, not by a count: a loser that is added late causes one more request
		return nil, errors.New("no route")
	case s.stopsAfter == 0 || time.Since(s.begun) < s.stopsAfter:
		return []raftstate.ProcessID{{Host: host, Incarnation: 9}, losers[0].ProcessID}, nil
	}
	return []raftstate.ProcessID{{Host: host, Incarnation: 9}}, nil // another guest's, which has lost nothing
}

func (s *scene) propose(_ context.Context, c raftstate.Command) (v raftstate.Verdict, err error) {
	if c.Kind == raftstate.Disclaim && c.Operator != "" {
		s.did("disclaim %s", c.Guest)
		return raftstate.Verdict{Applied: true}, nil
	}
	if c.ID == "" || c.Out != raftstate.QuarantineFencing || c.By.Host != "b" {
		s.did("an odd command: %+v", c)
	}
	switch {
	case c.Kind == raftstate.Readmit:
		s.did("release %s", c.Other.Host)
		return raftstate.Verdict{Applied: true}, nil
	case c.Kind != raftstate.QuarantineHost:
		s.did("an odd command: %+v", c)
	case s.refuse > 0:
		s.refuse--
		return raftstate.Verdict{Reason: c.Other.Host + " is needed"}, nil
	}
	s.did("permit %s", c.Other.Host)
	if s.unknown > 0 {
		s.unknown--
		s.mu.Lock()
		s.silent, s.stopsAfter = false, time.Nanosecond // meanwhile the host is back
		s.mu.Unlock()
		return v, errors.New("the outcome is unknown")
	}
	return raftstate.Verdict{Applied: true}, nil
}

func TestFencer(t *testing.T) {
	for name, c := range map[string]struct {
		s    *scene
		when config.FenceWhen
		want string
	}{
		"a host that does not respond": {
			s:    &scene{silent: true},
			want: "a waiting g after 0s, permit a, a fencing g after 5s, switch off, a off g after 5s, release a",
		},
		"a host that hangs on to its guest": {
			s:    &scene{},
			want: "a waiting g after 0s, permit a, a fencing g after 35s, switch off, a off g after 35s, release a",
		},
		"a loser that stops by itself": {
			s:    &scene{stopsAfter: 3 * time.Second},
			want: "a waiting g after 0s, a not-needed g after 3s",
		},
		"a daemon that is hard to reach": {
			s:    &scene{falters: true, stopsAfter: 20 * time.Second},
			want: "a waiting g after 0s, a not-needed g after 20s",
		},
		"permission is given late": {
			s:    &scene{silent: true, refuse: 4},
			want: "a waiting g after 0s, permit a, a fencing g after 7s, switch off, a off g after 7s, release a",
		},
		"permission is never given": {
			s:    &scene{silent: true, refuse: 1 << 30},
			want: "a waiting g after 0s, a refused g after 1m5s",
		},
		"an agent that fails": {
			s:    &scene{silent: true, broken: true},
			want: "a waiting g after 0s, permit a, a fencing g after 5s, switch off, a failed g after 5s, release a",
		},
		"an answer is lost": {
			s:    &scene{silent: true, unknown: 1},
			want: "a waiting g after 0s, permit a, a not-needed g after 5.5s, release a",
		},
		"reboot": {
			s:    &scene{silent: true, reboot: true},
			want: "a waiting g after 0s, permit a, a fencing g after 5s, switch off, switch on, a off g after 5s, release a",
		},
		"another host was faster": {
			s:    &scene{silent: true, reboot: true, refuse: 4, fenced: true},
			want: "a waiting g after 0s, permit a, a not-needed g after 7s, release a",
		},
		"off": {s: &scene{silent: true}, when: config.FenceOff, want: ""},
	} {
		t.Run(name, func(t *testing.T) {
			if c.when == "" {
				c.when = config.FenceAfterDecision
			}
			s := newScene(t, c.s)
			synctest.Test(t, func(t *testing.T) {
				f := s.fencer(t.Context(), t, c.when, 5*time.Second)
				for _, l := range losers {
					f.Lost(l)
				}
				f.deps.Tasks.Wait()
				if len(f.active) > 0 {
					t.Errorf("still active: %v", f.active)
				}
				if r := f.Info().Reports; len(r) != 0 != (c.want != "") || len(r) > 0 && !strings.Contains(c.want, "a "+r[0].Stage+" g") {
					t.Errorf("it reports %+v", r)
				}
			})
			if got := strings.Join(s.log, ", "); got != c.want {
				t.Errorf("%s\nexpected %s", got, c.want)
			}
		})
	}
}

// The end of the daemon ends a fencing before its shot, and nothing begins after it.
func TestFencerEndsWithTheDaemon(t *testing.T) {
	s := newScene(t, &scene{silent: true})
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		f := s.fencer(ctx, t, config.FenceAfterDecision, time.Hour)
		f.Lost(losers[0])
		time.Sleep(time.Minute)
		cancel()
		f.deps.Tasks.Wait()
		f.Lost(losers[1])
		f.deps.Tasks.Wait()
	})
	if want := []string{"a waiting g after 0s"}; !slices.Equal(s.log, want) {
		t.Errorf("%q", s.log)
	}
}

// An operator powers off a host that the cluster can do without, or overrides that check. The host is readmitted
// afterwards.
func TestAnOperatorCutsThePower(t *testing.T) {
	on := []raftstate.Assignment{{Guest: "g", Mode: raftstate.Solo, Term: 1, Primary: losers[0].ProcessID}}
	mirrored := []raftstate.Assignment{{Guest: "g", Mirrored: true, Primary: losers[0].ProcessID}, {Guest: "i", Mirrored: true, Primary: losers[2].ProcessID}}
	for _, c := range []struct {
		refuse  int
		request Request
		guests  []raftstate.Assignment
		want    string
		refused string
	}{
		{request: Request{Off: true}, want: "permit a, a fencing  after 0s, switch off, a off  after 0s, release a"},
		{request: Request{Off: true}, refuse: 1, refused: "a is needed"},
		{request: Request{Off: true}, guests: on, refused: "--even-primary"},
		{request: Request{Off: true, EvenPrimary: true}, refuse: 1, guests: on, want: "a fencing  after 0s, switch off, a off  after 0s"},
		{request: Request{Off: true, EvenPrimary: true}, guests: mirrored, want: "a fencing  after 0s, switch off, a off  after 0s, disclaim g"},
		{guests: on},
	} {
		s := newScene(t, &scene{refuse: c.refuse})
		synctest.Test(t, func(t *testing.T) {
			f := s.fencer(t.Context(), t, config.FenceOff, 0)
			events := audit.OpenPatient(filepath.Join(s.dir, "events.jsonl"), "b", audit.Limits{})
			defer events.Close()
			f.deps.Operators, f.deps.Guests = operations.NewLog("b", events, f.deps.Records, f.deps.Log), func() []raftstate.Assignment { return c.guests }
			c.request.Host, c.request.Operator = "a", "eve"
			info, err := f.Test(t.Context(), c.request)
			if errors.Is(err, errdefs.ErrRefused) != (c.refused != "") || err != nil && !strings.Contains(err.Error(), c.refused) {
				t.Errorf("%+v: %v", c, err)
			}
			is, want := "on", "power it off first"
			if c.want != "" {
				is, want = "off", "confirmed by the fence agent"
			}
			if err == nil && info.Power != is {
				t.Errorf("%+v: the host is %+v", c, info)
			}
			if word, err := f.ConfirmOff(t.Context(), "a"); !strings.Contains(fmt.Sprint(word, err), want) {
				t.Errorf("%+v: the operator's assertion that it is off: %q %v", c, word, err)
			}
			if word, err := f.ConfirmOff(t.Context(), "x"); err != nil || word != "confirmed by the operator: x is off" {
				t.Errorf("a host without a device: %q %v", word, err)
			}
		})
		if got := strings.Join(s.log, ", "); got != c.want {
			t.Errorf("%+v: %s", c, got)
		}
	}
}

// What a daemon left behind when it exited during fencing is ended, and nothing else.
func TestLeftovers(t *testing.T) {
	s := newScene(t, &scene{})
	f := s.fencer(t.Context(), t, config.FenceAfterDecision, 0)
	f.ReleaseLeftovers([]raftstate.Quarantine{{Host: "x", Kind: raftstate.QuarantineFencing, By: "c"}, {Host: "y", Kind: raftstate.QuarantineFailing, By: "b"}, {Host: "a", Kind: raftstate.QuarantineFencing, By: "b"}})
	if want := []string{"release a"}; !slices.Equal(s.log, want) {
		t.Errorf("%q", s.log)
	}
}
