package diagnosis

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/cluster/raftstate/raftstatetest"
)

// afterFailover returns a guest's next assignment after a failover to its replica, and the one after that, in which a
// new process on the host that lost the guest protects it.
func afterFailover(a raftstate.Assignment) (lost, again raftstate.Assignment) {
	lost = a.Clone()
	lost.Term++
	lost.PrimaryTerm, lost.Mode, lost.Primary, lost.Replica = lost.Term, raftstate.Solo, a.Replica, raftstate.ProcessID{}
	again = lost.Clone()
	again.Term++
	again.Mode, again.Replica = raftstate.Protected, raftstate.ProcessID{Host: a.Primary.Host, Incarnation: a.Primary.Incarnation + 100}
	return lost, again
}

func TestFaultsAreCounted(t *testing.T) {
	now := time.Hour
	h := NewFaults(config.Flapping{Faults: 3, Within: config.Duration(time.Minute)})
	a := raftstatetest.Guest(raftstatetest.Protected)
	h.Update(now, a, true, true)
	var tripped []string
	for range 5 { // a loses it, then b, then a, b, a: the third of a is one too many
		lost, again := afterFailover(a)
		was, by, flapping := h.Update(now, lost, true, true)
		if by != a.Primary.Host || was.Term != a.Term {
			t.Fatalf("lost by %q, before it was %+v", by, was)
		}
		if _, again, _ := h.Update(now, lost, true, true); again != "" {
			t.Error("the same entry, reported twice, counts twice")
		}
		if flapping {
			tripped = append(tripped, by)
		}
		if _, by, _ := h.Update(now, again, true, true); by != "" {
			t.Errorf("protection is a fault of %s", by)
		}
		a = again
	}
	if len(tripped) != 1 || tripped[0] != "a" {
		t.Errorf("flapping: %v", tripped)
	}
	if _, by, _ := h.Update(now, raftstatetest.Guest(raftstatetest.Solo), true, true); by != "" {
		t.Errorf("an old assignment is a fault of %s", by)
	}
}

func TestFaultsOfThePast(t *testing.T) {
	const now = time.Hour
	h := NewFaults(config.Flapping{Faults: 2, Within: config.Duration(time.Minute)})
	a := raftstatetest.Guest(raftstatetest.Protected)
	for range 10 {
		lost, again := afterFailover(a)
		h.Update(now, a, true, false)
		if _, by, flapping := h.Update(now, lost, true, false); by != "" || flapping {
			t.Fatalf("an entry of the past: %q %v", by, flapping)
		}
		a = again
	}
	off := NewFaults(config.Flapping{Off: true})
	for range 10 {
		lost, again := afterFailover(a)
		off.Update(now, a, true, true)
		if _, by, flapping := off.Update(now, lost, true, true); by == "" || flapping {
			t.Fatalf("with quarantine off: %q %v", by, flapping)
		}
		a = again
	}
	h.Update(now, a, false, true)
	if len(h.last) != 0 {
		t.Error("a guest that is gone is remembered")
	}
}

func TestQuarantineIsReportedOnce(t *testing.T) {
	h := NewFaults(config.Flapping{Faults: 2, Within: config.Duration(time.Minute)})
	one := raftstate.Quarantine{Host: "a", Kind: raftstate.QuarantineFlapping, By: "b", Since: 7}
	h.flap.Fault("a", 0)
	for i, c := range []struct {
		now        []raftstate.Quarantine
		come, gone int
	}{{nil, 0, 0}, {[]raftstate.Quarantine{one}, 1, 0}, {[]raftstate.Quarantine{one}, 0, 0}, {nil, 0, 1}, {[]raftstate.Quarantine{one}, 1, 0}} {
		if come, gone := h.UpdateQuarantine(c.now); len(come) != c.come || len(gone) != c.gone {
			t.Errorf("poll %d: %v, %v", i, come, gone)
		}
	}
	if h.flap.Fault("a", 0) {
		t.Error("its faults from before count after the reset")
	}
}

// What has one cause counts once, however many guests a host has lost by it.
func TestOneCauseIsOneFault(t *testing.T) {
	const guests = 12
	type loss struct {
		guest int
		at    time.Duration
		back  bool // the host gets the guest again, in a new process
	}
	each := func(begin, pause time.Duration, back bool) (all []loss) {
		for i := range guests {
			all = append(all, loss{i, begin + time.Duration(i)*pause, back})
		}
		return all
	}
	for name, c := range map[string]struct {
		losses []loss
		want   int
	}{
		"a loss of power":                             {each(0, 0, false), 1},
		"replicas take over one by one":               {each(0, 4*time.Second, false), 1},
		"power fails again once the host is back":     {append(each(0, 0, true), each(20*time.Second, 0, true)...), 2},
		"the same, thrice, with little time between":  {slices.Concat(each(0, 0, true), each(2*time.Second, 0, true), each(4*time.Second, 0, true)), 3},
		"one guest after the other, over hours":       {each(0, time.Hour, false), guests},
		"one guest again and again":                   {[]loss{{0, 0, true}, {0, 1, true}, {0, 2, true}, {0, 3, true}}, 4},
		"one guest twice, and then all by the second": {append([]loss{{0, 0, true}}, each(time.Second, 0, false)...), 2},
	} {
		f := NewFaults(config.Flapping{Faults: 1, Within: config.Duration(24 * time.Hour)}) // so each fault that counts is reported
		var is [guests]raftstate.Assignment
		for i := range is {
			is[i] = raftstatetest.Guest(raftstatetest.Protected)
			is[i].Guest = fmt.Sprint("g", i)
			is[i].Primary.Incarnation += raftstate.Incarnation(i) * 1000
			is[i].Replica.Incarnation += raftstate.Incarnation(i) * 1000
			f.Update(0, is[i], true, true)
		}
		counted := 0
		for _, l := range c.losses {
			lost, again := afterFailover(is[l.guest])
			_, by, reported := f.Update(time.Hour+l.at, lost, true, true)
			if by != "a" {
				t.Fatalf("%s: lost by %q", name, by)
			}
			if reported {
				counted++
			}
			if l.back { // protected again, and switched over to where it was
				f.Update(time.Hour+l.at, again, true, true)
				back := again.Clone()
				back.Term++
				back.PrimaryTerm, back.Primary, back.Replica = back.Term, again.Replica, again.Primary
				f.Update(time.Hour+l.at, back, true, true)
				is[l.guest] = back
			}
		}
		if counted != c.want {
			t.Errorf("%s: %d faults, expected %d", name, counted, c.want)
		}
		for i := range is {
			f.Update(2*time.Hour, is[i], false, true)
		}
		if len(f.assignedAt) > 0 {
			t.Errorf("%s: processes of guests that are gone are remembered: %v", name, f.assignedAt)
		}
	}
}
