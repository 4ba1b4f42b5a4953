package raftstate

import (
	"strings"
	"testing"
)

// A guest that was deleted may still be named by others: one that is made anew under its name closes no circle.
func TestNoCircleOfStarts(t *testing.T) {
	w := newWorld(t)
	create := func(name string, after ...string) Verdict {
		s := spec()
		s.StartAfter = after
		return w.try(Command{Kind: Create, Guest: name, Spec: s})
	}
	if v := create("two", "one"); v.Applied || !strings.Contains(v.Reason, `no guest "one"`) {
		t.Errorf("after a guest that is not there: %+v", v)
	}
	for _, c := range [][]string{{"one"}, {"two", "one"}, {"three", "two"}} {
		if v := create(c[0], c[1:]...); !v.Applied {
			t.Fatal(v.Reason)
		}
	}
	if v := w.try(Command{Kind: Delete, Guest: "one"}); !v.Applied {
		t.Fatal(v.Reason)
	}
	if v := create("one", "three"); v.Applied || !strings.Contains(v.Reason, "one after [three two one]") {
		t.Errorf("a circle: %+v", v)
	}
	if v := create("one"); !v.Applied {
		t.Error(v.Reason)
	}
	if v := w.try(Command{Kind: SetAfter, Guest: "one", StartAfter: []string{"two"}}); v.Applied || !strings.Contains(v.Reason, "circle") {
		t.Errorf("a circle: %+v", v)
	}
}
