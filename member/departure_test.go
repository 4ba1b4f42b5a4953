package member

import (
	"os"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/console"
)

// Requests that take a host away name its snapshots and the plan that is pinned to it. A replacement re-pins the plan.
func TestSnapshotsAndPlansOfALeavingHost(t *testing.T) {
	t.Parallel()
	p := newPlanned(t)
	ctx, c := t.Context(), p.w.client
	successor := joinAs(t, p.a, "c", "host")
	p.w.counts(4)
	contains := func(lines []string, want string) {
		t.Helper()
		if !strings.Contains(strings.Join(lines, "\n"), want) {
			t.Errorf("%q lacks %q", lines, want)
		}
	}
	replace := func(dryRun bool) *console.Replacement {
		r, err := c.ReplaceMember(ctx, "b", console.ReplaceMemberRequest{By: "c", Confirm: "b", DryRun: dryRun})
		p.ok(nil, err)
		contains(r.LostWithIt, "guest g: snapshot first")
		return r
	}
	p.w.does(c.Snapshot(ctx, "g", console.SnapshotRequest{Snapshot: "first"}))
	withoutDirectory := func(want string) {
		p.ok(nil, os.Rename(p.dir, p.dir+".away"))
		contains(replace(true).Warnings, want)
		p.ok(nil, os.Rename(p.dir+".away", p.dir))
	}
	withoutDirectory("scheduled backups of guest g may fail")
	plan := *p.sees("the plan", func(b *console.Backups) bool { return b.Plan != nil }).Plan
	plan.Host = "b"
	p.ok(p.set(plan))
	withoutDirectory("can't be re-pinned from b: c can't store backups")

	work, err := c.Maintain(ctx, "b", console.MaintenanceRequest{On: true, DryRun: true})
	p.ok(nil, err)
	contains(work.Warnings, "pinned to b")
	contains(replace(true).Warnings, "is re-pinned from b to c")
	p.w.eventually("b is replaced", func() bool { return replace(false).Removed }) // repeated if a step times out
	for _, m := range []*machine{p.w, successor} {
		m.sees("c has the replica", protectedBy("a", "c"))
	}
	p.run()
	if last := p.made("0001", 1); last.Host != "c" {
		t.Errorf("%+v", last)
	}
	p.alarms()

	p.w.does(c.Snapshot(ctx, "g", console.SnapshotRequest{Snapshot: "second"}))
	g, err := c.SetHosts(ctx, "g", console.SetHostsRequest{Hosts: []string{"a"}, DryRun: true})
	p.ok(nil, err)
	contains(g.Warnings, "pinned to c")
	p.w.givesHosts("a")
	p.alarms(alarms.BackupHost)
	for _, revoke := range []bool{false, true} {
		m, err := c.RemoveMember(ctx, "c", console.RemoveMemberRequest{Revoke: revoke, DryRun: true})
		p.ok(nil, err)
		contains(m.LostWithIt, "guest g: snapshot second")
		contains(m.Warnings, "pinned to c")
	}
	successor.burns()
	p.w.eventually("the catalog names the snapshot of a host that is down", func() bool {
		m, err := c.RemoveMember(ctx, "c", console.RemoveMemberRequest{Revoke: true, DryRun: true})
		return err == nil && strings.Contains(strings.Join(m.LostWithIt, "\n"), "snapshot second")
	})
}
