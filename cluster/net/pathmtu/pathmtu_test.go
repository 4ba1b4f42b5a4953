package pathmtu

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

// A member that is slow now and then is not taken for one to which only small packets get.
func TestIsBorder(t *testing.T) {
	late := errors.New("late")
	calls := 0
	for name, c := range map[string]struct {
		passes func(size int) error
		want   bool
	}{
		"a border": {func(size int) error {
			if size > 1400 {
				return late
			}
			return nil
		}, true},
		"none": {func(int) error { return nil }, false},
		"slow": {func(int) error {
			if calls++; calls%3 == 0 {
				return late
			}
			return nil
		}, false},
	} {
		if got := isBoundary(1400, c.passes); got != c.want {
			t.Errorf("%s: %t", name, got)
		}
	}
}

// A path that was found to have a low MTU is tested again, and calls use packets that fit until it is repaired.
func TestANarrowWay(t *testing.T) {
	asked := ""
	w, now := New(Deps{Alive: func(member string) bool { asked += member; return false }}), time.Now()
	if !w.beginTest("10.0.0.2", now) || w.beginTest("10.0.0.2", now.Add(retestInterval/2)) || !w.beginTest("10.0.0.3", now) {
		t.Error("each way is tested once in a while")
	}
	w.setResult("10.0.0.2", narrow{member: "b", address: "10.0.0.2:1", mtu: 1400, segment: 1360, full: 1500})
	if len(w.Faults()) != 1 || asked != "" || len(w.due(now.Add(narrowRetestInterval/2))) != 0 || len(w.due(now.Add(narrowRetestInterval))) != 1 {
		t.Errorf("%v, asked about %q", w.Faults(), asked)
	}
	w.tested["10.0.0.2"] = now.Add(-narrowRetestInterval)
	if w.Faults(); asked != "b" {
		t.Errorf("an old result is tested again: asked about %q", asked)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := w.Dial(ctx, "10.0.0.2:1"); !errors.Is(err, context.Canceled) {
		t.Errorf("dialed: %v", err)
	}
	w.setResult("10.0.0.2", narrow{})
	if seen := w.Faults(); len(seen) != 0 {
		t.Errorf("after the repair: %v", seen)
	}
}

// A member was removed, or has another address now. The path to its old address is no longer a fault.
func TestANarrowPathToAFormerAddress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := New(Deps{Alive: func(string) bool { return false }})
		w.setResult("10.0.0.2", narrow{member: "b", address: "10.0.0.2:1", mtu: 1400, segment: 1360, full: 1500})
		time.Sleep(2 * narrowRetestInterval)
		if len(w.Faults()) != 1 {
			t.Error("it is forgotten while the member may be only briefly down")
		}
		time.Sleep(2 * narrowRetestInterval)
		if seen := w.Faults(); len(seen) != 0 {
			t.Errorf("it is reported forever: %v", seen)
		}
	})
}
