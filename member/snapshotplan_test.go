package member

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/console"
)

func TestSnapshotsByASchedule(t *testing.T) {
	t.Parallel()
	a, _, w := trio(t)
	a.make("g", spec(), protectedBy("a", "b"))
	w.sees("the witness knows the guest", protectedBy("a", "b"))
	ctx, c := t.Context(), w.client
	set := func(p console.SnapshotPlan) {
		t.Helper()
		if _, err := c.ScheduleSnapshots(ctx, "g", console.ScheduleSnapshotsRequest{Reset: true, SnapshotPlan: p}); err != nil {
			t.Fatal(err)
		}
		w.sees("the schedule is known", func(g *console.Guest) bool { return (g.SnapshotSchedule == nil) == (p.When == "") })
	}
	// Its time does not come while the test runs.
	plan := console.SnapshotPlan{When: "daily " + time.Now().UTC().Add(12*time.Hour).Format("15:04"), KeepSeconds: 1}
	requireError(t, "too many", second(c.ScheduleSnapshots(ctx, "g", console.ScheduleSnapshotsRequest{SnapshotPlan: console.SnapshotPlan{When: "every 1m", KeepSeconds: 3600}})), console.CodeRefused, "more than 24")
	set(plan)
	g := w.sees("the first one is made", func(g *console.Guest) bool { return len(g.Snapshots) == 1 && !g.SnapshotSchedule.Last.IsZero() })
	if n := g.Snapshots[0]; !n.Planned || n.Host != "b" || n.Expires.Sub(n.Time) != time.Second || time.Until(g.SnapshotSchedule.Next) < 11*time.Hour {
		t.Errorf("%+v, %+v", n, g.SnapshotSchedule)
	}

	// One that expires later is gone, and the schedule's newest is still there.
	w.does(c.Snapshot(ctx, "g", console.SnapshotRequest{Snapshot: "short", KeepSeconds: 1}))
	w.does(c.Snapshot(ctx, "g", console.SnapshotRequest{Snapshot: "mine"}))
	has := func(g *console.Guest, prefix string) bool {
		return slices.ContainsFunc(g.Snapshots, func(n console.Snapshot) bool { return strings.HasPrefix(n.Name, prefix) })
	}
	if g = w.sees("one has expired", func(g *console.Guest) bool { return has(g, "mine") && !has(g, "short") }); !has(g, "planned-") {
		t.Errorf("%+v", g.Snapshots)
	}
	set(console.SnapshotPlan{})
	w.sees("without a schedule it expires", func(g *console.Guest) bool { return has(g, "mine") && !has(g, "planned-") })

	plan.Memory = true // which a stand-in can't report, like a process of the released version
	set(plan)
	w.eventually("there is an alarm", func() bool {
		all, err := c.Alarms(ctx)
		return err == nil && slices.ContainsFunc(all, func(a console.Alarm) bool {
			return a.Code == alarms.SnapshotMissed && strings.Contains(a.Text, "pollux guest renew")
		})
	})
}
