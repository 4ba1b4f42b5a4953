package member

import (
	"slices"
	"testing"

	"github.com/pollux-ha/pollux/console"
)

// All members know a guest's tags and its note, which a revert leaves alone. A clone has none, and neither has a later guest of its name.
func TestLabels(t *testing.T) {
	t.Parallel()
	a, _, w := trio(t)
	w.make("g", spec(), protectedBy("a", "b"))
	if _, err := a.client.Stop(t.Context(), "g", console.StopRequest{}); err != nil {
		t.Fatal(err)
	}
	a.sees("no processes", func(g *console.Guest) bool { return len(g.Processes) == 0 })
	ctx, note := t.Context(), "ask Ada\n<b>first</b>"
	set := console.LabelsRequest{AddTags: []string{"ward-3", "db"}, Note: &note, Operator: "ada", DryRun: true}
	has := func(g *console.Guest) bool { return slices.Equal(g.Tags, []string{"db", "ward-3"}) && g.Note == note }
	bare := func(g *console.Guest) bool { return g.Tags == nil && g.Note == "" }
	if g, err := w.client.SetLabels(ctx, "g", set); err != nil || !has(g) {
		t.Fatalf("a dry run: %+v %v", g, err)
	}
	if g, err := w.client.Guest(ctx, "g"); err != nil || !bare(g) {
		t.Errorf("after a dry run: %+v %v", g, err)
	}
	set.DryRun = false
	for range 2 {
		if _, err := w.client.SetLabels(ctx, "g", set); err != nil {
			t.Fatal(err)
		}
	}
	events, err := w.client.Events(ctx, 1000, "g")
	if events = slices.DeleteFunc(events, func(e console.Event) bool { return e.Kind != "operator-order" || e.Detail["what"] != "set-labels" }); err != nil || len(events) != 1 {
		t.Errorf("one change is logged as %+v %v", events, err)
	}
	a.sees("its labels", has)
	if _, err := a.client.SetLabels(ctx, "g", console.LabelsRequest{AddTags: []string{"DB"}}); !isCode(err, console.CodeInvalid) {
		t.Errorf("a tag in capitals: %v", err)
	}

	a.does(a.client.Snapshot(ctx, "g", console.SnapshotRequest{Snapshot: "one"}))
	a.does(a.client.Revert(ctx, "g", console.RestoreRequest{Snapshot: "one", Confirm: "g"}))
	if g, err := a.client.Guest(ctx, "g"); err != nil || !has(g) {
		t.Errorf("after a revert: %+v %v", g, err)
	}
	if _, err := a.client.Clone(ctx, "g", console.RestoreRequest{As: "twin"}); err != nil {
		t.Fatal(err)
	}
	if cloned := a.finds("twin", "is there", func(*console.Guest) bool { return true }); !bare(cloned) {
		t.Errorf("a clone has %q, %q", cloned.Tags, cloned.Note)
	}
	if was, err := a.client.Delete(ctx, "g", console.DeleteRequest{Confirm: "g"}); err != nil || !has(was) {
		t.Fatalf("%+v %v", was, err)
	}
	if g, err := a.client.Create(ctx, console.CreateRequest{Name: "g", Spec: spec()}); err != nil || !bare(g) {
		t.Errorf("another guest of that name: %+v %v", g, err)
	}
}
