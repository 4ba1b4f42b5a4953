package member

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/operations/tasks"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
)

// knows waits until this member's status has a host as wanted.
func (m *machine) knows(host, what string, ok func(console.Member) bool) {
	m.t.Helper()
	m.eventually(host+" "+what, func() bool {
		s, err := m.client.Status(m.t.Context())
		return err == nil && slices.ContainsFunc(s.Members, func(o console.Member) bool { return o.Name == host && ok(o) })
	})
}

func TestMaintenanceAtATime(t *testing.T) {
	t.Parallel()
	a, b, w := trio(t)
	ctx := t.Context()
	alone := spec()
	alone.Hosts = []string{"a"}
	// Through b, which evaluates the plan against its own copy of the state.
	b.make("g", spec(), protectedBy("a", "b"))
	b.make("alone", alone, func(g *console.Guest) bool { return g.Mode == raftstate.Solo })
	// soon issues an operation with an end time that is as near as a busy machine allows.
	soon := func(give func(until time.Time) error) {
		t.Helper()
		for d := 300 * time.Millisecond; ; d *= 2 {
			if err := give(time.Now().Add(d)); err == nil {
				return
			} else if !strings.Contains(err.Error(), "in the future") {
				t.Fatal(err)
			}
		}
	}
	plan := func(from, until time.Time) (*console.PlannedMaintenance, error) {
		return b.client.PlanMaintenance(ctx, "a", console.PlanMaintenanceRequest{From: from, Until: until, Note: "fans", Operator: "ada"})
	}
	free := func(m console.Member) bool { return m.Maintenance == nil && m.MaintenanceWindow == nil }
	later := time.Now().Add(time.Hour)

	if p, err := plan(later, later.Add(time.Hour)); err != nil || len(p.Warnings) != 1 || !strings.Contains(p.Warnings[0], "guest alone: a is its only host") {
		t.Fatalf("%+v %v", p, err)
	}
	a.knows("a", "has a window", func(m console.Member) bool {
		return m.Maintenance == nil && m.MaintenanceWindow != nil && m.MaintenanceWindow.From.Equal(later)
	})
	if _, err := a.client.StopTask(ctx, a.task("maintenance of a from", tasks.Planned).ID, console.StopTaskRequest{}); err != nil {
		t.Fatal(err)
	}
	b.knows("a", "has none", free)

	soon(func(until time.Time) error { return second(plan(time.Now(), until)) })
	b.knows("a", "has missed it", func(m console.Member) bool { return m.MaintenanceWindow != nil && m.MaintenanceWindow.Missed })
	b.eventually("an alarm reports it", func() bool { return strings.Contains(b.alarms(), "schedule it again") })
	b.task("begin the maintenance of a", tasks.Failed)

	// This one can't begin either, until all members have started anew and the guest is out of the way.
	if _, err := plan(time.Now(), later); err != nil {
		t.Fatal(err)
	}
	b.eventually("an alarm reports why", func() bool {
		return strings.Contains(b.alarms(), "has not started: a has the last good copy of a guest that should run. guest alone")
	})
	for _, step := range []func(*machine){(*machine).stop, (*machine).start, (*machine).catchesUp} {
		for _, m := range []*machine{a, b, w} {
			step(m)
		}
	}
	b.halts("alone")
	b.knows("a", "is in maintenance", func(m console.Member) bool {
		return m.Maintenance != nil && m.Maintenance.By == "ada" && m.Maintenance.Until.Equal(later) && m.MaintenanceWindow == nil
	})
	b.sees("it has left", protectedBy("b", "a"))
	b.task("begin the maintenance of a", tasks.Done, func(t console.Task) bool { return t.By == "ada" && t.Order != "" })
	requireError(t, "called off too late", second(b.client.CallOffMaintenance(ctx, "a", console.CallOffMaintenanceRequest{})), console.CodeRefused, "has started")

	// Ended by hand, it takes its window along, which would begin it again.
	if _, err := b.client.Maintain(ctx, "a", console.MaintenanceRequest{}); err != nil {
		t.Fatal(err)
	}
	requireError(t, "its window", second(b.client.CallOffMaintenance(ctx, "a", console.CallOffMaintenanceRequest{})), console.CodeRefused, "no maintenance of a is planned")

	// The witness leads when it begins, and is gone when it ends.
	soon(func(until time.Time) error {
		return second(b.client.Maintain(ctx, "a", console.MaintenanceRequest{On: true, Until: until.Add(time.Second), Operator: "ada", Wait: console.Wait{WaitSeconds: -1}}))
	})
	w.stop()
	b.knows("a", "is free again", free)
	w.start() // which has ended it, if it was slow to stop
	b.task("end the maintenance of a", tasks.Done, func(t console.Task) bool { return t.By == "ada" })
}
