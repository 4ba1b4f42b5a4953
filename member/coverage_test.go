package member

import (
	"slices"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/cluster/availability"
	"github.com/pollux-ha/pollux/console"
)

// A host is lost, and later comes back without its records. Every member reports the same: since when the guest was
// unprotected, and why.
func TestUnprotectedTime(t *testing.T) {
	t.Parallel()
	a, b, w := trio(t)
	if _, err := a.client.Create(t.Context(), console.CreateRequest{Name: "g", Spec: spec(), Start: true, UnprotectedMaxSeconds: 1}); err != nil {
		t.Fatal(err)
	}
	a.sees("it is protected", protectedBy("a", "b"))
	covered := func(m *machine) console.Coverage {
		all, err := m.client.Coverage(t.Context(), "")
		if err != nil || len(all) != 1 {
			return console.Coverage{}
		}
		return all[0]
	}
	b.eventually("the time is recorded", func() bool { return covered(b).ProtectedSeconds > 0 })
	a.stop()
	killAll(a)
	b.sees("b has taken it over", func(g *console.Guest) bool { return g.Primary == "b" })
	for _, m := range []*machine{b, w} {
		m.eventually("the objective is missed", func() bool {
			c := covered(m)
			return c.Missed() && slices.ContainsFunc(c.Causes, func(x availability.Cause) bool { return x.Seconds > 0 })
		})
	}
	var day *console.Timeline
	w.eventually("the failover is recorded", func() bool { // on a busy machine the start alone misses the objective
		var err error
		day, err = w.client.Timeline(t.Context(), "g", 1)
		return err == nil && day.Spans[len(day.Spans)-1].Primary == "b"
	})
	last := day.Spans[len(day.Spans)-1]
	if !slices.ContainsFunc(day.Spans, func(x availability.Span) bool {
		return x.State == availability.Protected && x.Primary == "a" && x.Replica == "b"
	}) ||
		last.State != availability.Unprotected || last.Primary != "b" || last.Text == "" {
		t.Errorf("%+v", day.Spans)
	}
	s, err := w.client.Story(t.Context(), "g")
	if err != nil || s.State == "protected" || len(s.Sentences) == 0 || !strings.Contains(strings.Join(s.Sentences, " "), "b") {
		t.Errorf("%+v, %v", s, err)
	}
	a.start()
	b.sees("it is protected again", protectedBy("b", "a"))
	lost := covered(b).UnprotectedSeconds
	a.eventually("a learns what it has missed", func() bool { return covered(a).UnprotectedSeconds >= lost })
	if _, err := a.client.SetObjective(t.Context(), "g", console.SetObjectiveRequest{UnprotectedMaxSeconds: 60, CountMaintenance: true}); err != nil {
		t.Fatal(err)
	}
	want := console.Objective{UnprotectedMaxSeconds: 60, CountMaintenance: true}
	b.sees("the guest has the objective", func(g *console.Guest) bool { return g.Objective != nil && *g.Objective == want })
	if all, err := b.client.Guests(t.Context()); err != nil || len(all) != 1 || all[0].Objective == nil || *all[0].Objective != want {
		t.Errorf("%+v, %v", all, err)
	}
	if _, err := a.client.SetObjective(t.Context(), "g", console.SetObjectiveRequest{}); err != nil {
		t.Fatal(err)
	}
	b.eventually("the objective is gone", func() bool { return covered(b).MaxSeconds == 0 && covered(b).Guest != "" })
}
