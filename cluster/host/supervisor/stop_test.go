package supervisor

import (
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/cluster/raftstate/raftstatetest"
)

// The power button is pressed repeatedly until the guest's timeout expires. The timeout may be changed meanwhile.
func TestStopping(t *testing.T) {
	at := func(s float64) time.Time { return time.Unix(1000, 0).Add(time.Duration(s * float64(time.Second))) }
	type poll struct {
		at      float64
		allowed time.Duration
		want    stopStep
	}
	for name, c := range map[string]struct {
		begin stopping
		polls []poll
	}{
		"its own time": {polls: []poll{
			{0, time.Minute, stepPowerButton}, {1, time.Minute, stepWait}, {9.9, time.Minute, stepWait}, {10, time.Minute, stepPowerButton}, {11, time.Minute, stepWait},
			{20.5, time.Minute, stepPowerButton}, {30.1, time.Minute, stepAskAgent}, {30.2, time.Minute, stepWait}, {59.9, time.Minute, stepPowerButton}, {60, time.Minute, stepKill}, {61, time.Minute, stepWait}, {63, time.Minute, stepProposeStop},
		}},
		"timeout extended meanwhile": {polls: []poll{{0, time.Second, stepPowerButton}, {5, time.Minute, stepWait}, {60, time.Minute, stepKill}}},
		"forced by an operator":      {stopping{force: at(3)}, []poll{{0, time.Minute, stepPowerButton}, {3, time.Minute, stepKill}}},
		"an operator who can't wait": {stopping{byForce: true, force: at(0)}, []poll{{0, time.Minute, stepKill}, {1, time.Minute, stepWait}, {2.5, time.Minute, stepProposeStop}}},
	} {
		s := c.begin
		for _, l := range c.polls {
			if got := s.next(at(l.at), l.allowed); got != l.want {
				t.Errorf("%s, after %v s: step %d, want %d", name, l.at, got, l.want)
			}
		}
	}
}

// A guest that installs updates while it shuts down is left to finish, and one that hangs is not. An explicit timeout
// applies as given.
func TestStoppingOfAGuestThatIsAtWork(t *testing.T) {
	at := func(s int) time.Time { return time.Unix(1000, 0).Add(time.Duration(s) * time.Second) }
	const allowed = 3 * time.Minute
	for name, c := range map[string]struct {
		begin  stopping
		until  int // s for which it works
		mib    int // that it writes in each 10 s
		load   float64
		killed int // s
	}{
		"it hangs":                     {stopping{extends: true}, 0, 0, 0, 180},
		"it idles":                     {stopping{extends: true}, 3600, 0, 0.05, 180},
		"it is done in time":           {stopping{extends: true}, 100, 5, 1, 180},
		"it installs updates":          {stopping{extends: true}, 1000, 0, 0.5, 1060},
		"it writes its memory":         {stopping{extends: true}, 600, 10, 0, 660},
		"its time was given":           {stopping{}, 3600, 5, 1, 180},
		"an operator has set 4 min":    {stopping{extends: true, force: at(240)}, 3600, 5, 1, 240},
		"an operator does not want it": {stopping{extends: true, byForce: true}, 3600, 5, 1, 0},
	} {
		s, cpuTime, written := c.begin, time.Duration(0), uint64(0)
		for now := 0; ; now++ {
			if s.activity.due(at(now)) {
				s.activity.sample(at(now), cpuTime, written)
			}
			step := s.next(at(now), allowed)
			if overdue := now >= 180 && step != stepKill && c.begin.force.IsZero(); s.overdue(at(now), allowed) != overdue {
				t.Fatalf("%s: after %d s reported as overdue: %t", name, now, !overdue)
			}
			if step == stepKill {
				if now != c.killed {
					t.Errorf("%s: stopped by force after %d s, want %d", name, now, c.killed)
				}
				break
			}
			if now < c.until {
				cpuTime += time.Duration(c.load * float64(time.Second))
				written += uint64(c.mib) << 20 / 10
			}
		}
	}
}

// While a guest's timeout is extended, the status explains why, and how to end that.
func TestStatusReportsAGuestThatIsAtWork(t *testing.T) {
	h, _ := newHost(t)
	k := newSupervisor(h, "g") // without a loop
	k.reportOverdue(raftstatetest.Guest(raftstatetest.Protected), 3*time.Minute, true)
	if note, _ := k.Note(); !strings.Contains(note, "within 3m0s, but is still using") || !strings.Contains(note, "`pollux guest stop g --force`") {
		t.Errorf("the note is: %s", note)
	}
	k.reportOverdue(raftstatetest.Guest(raftstatetest.Protected), 3*time.Minute, false)
	if note, _ := k.Note(); note != "" {
		t.Errorf("afterwards the note is: %s", note)
	}
}

// Windows has half an hour for its updates, also when its host shuts down. One that never ends does not keep the host for ever.
func TestUpdatesOfWindows(t *testing.T) {
	plain, given := config.Config{}.WithDefaults(), config.Config{Shutdown: config.Shutdown{Stop: config.Duration(3 * time.Minute)}}.WithDefaults()
	windows := raftstate.Spec{CPU: raftstate.CPUSpec{HyperV: true}}
	for name, c := range map[string]struct {
		cfg           config.Config
		spec          raftstate.Spec
		hostEnds      bool
		works, killed time.Duration
	}{
		"an operator stops it":          {plain, windows, false, 90 * time.Minute, 91 * time.Minute},
		"its host shuts down":           {plain, windows, true, 30 * time.Minute, 31 * time.Minute},
		"it spins":                      {plain, windows, true, 24 * time.Hour, time.Hour},
		"the host has a time, as a UPS": {given, windows, true, 30 * time.Minute, 3 * time.Minute},
		"it has a time of its own":      {plain, raftstate.Spec{CPU: windows.CPU, StopMS: 600_000}, true, 30 * time.Minute, 10 * time.Minute},
		"it is no Windows":              {plain, raftstate.Spec{}, true, 30 * time.Minute, 3 * time.Minute},
	} {
		var s stopping
		s.extends, s.limit = extension(&c.cfg, c.spec, c.hostEnds)
		began, since := time.Unix(1000, 0), time.Duration(0)
		for ; ; since += activityInterval {
			s.activity.sample(began.Add(since), min(since, c.works), 0)
			if s.next(began.Add(since), hostShutdownTimeout(&c.cfg, raftstate.Assignment{Spec: c.spec})) == stepKill {
				break
			}
		}
		if since != c.killed {
			t.Errorf("%s: stopped by force after %v, want %v", name, since, c.killed)
		}
	}
}
