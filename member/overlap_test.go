package member

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/cluster/host/disks"
	"github.com/pollux-ha/pollux/cluster/operations/conflicts"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
)

// Requests and their dry runs are answered as the overlap table specifies, and the running operation survives unless
// the table specifies otherwise.
func TestOverlappingOperations(t *testing.T) {
	t.Parallel()
	p := newPlanned(t)
	ctx, c := t.Context(), p.w.client
	var running conflicts.Running
	var refusal string
	check := func(o conflicts.Operation, host string, request func(dryRun bool) (any, error)) {
		t.Helper()
		want := conflicts.Request{Operation: o, Host: host}.During(running)
		if want == conflicts.Aborts { // the warning is omitted if the host answers late
			p.w.eventually("the dry run warns", func() bool {
				answer, err := request(true)
				g, ok := answer.(*console.Guest)
				return err == nil && ok && strings.Contains(strings.Join(g.Warnings, "\n"), "aborts "+running.String())
			})
		}
		for _, dryRun := range []bool{true, false} {
			answer, err := request(dryRun)
			if want == conflicts.Refused {
				p.w.eventually("the error names the operation", func() bool { // a host that answers late refuses with its own message
					if !isCode(err, console.CodeRefused) || strings.Contains(err.Error(), refusal) {
						return true
					}
					_, err = request(dryRun)
					return false
				})
				requireError(t, string(o), err, console.CodeRefused, refusal)
			} else if job, ok := answer.(*console.DiskJobBegun); ok && !dryRun {
				p.w.does(job, err)
			} else {
				p.ok(nil, err)
			}
		}
	}
	snapshot := func(name, host string) {
		t.Helper()
		check(conflicts.Snapshot, host, func(dry bool) (any, error) {
			return c.Snapshot(ctx, "g", console.SnapshotRequest{Snapshot: name, Host: host, DryRun: dry})
		})
	}
	hardware := func(o conflicts.Operation, h raftstate.Hardware) {
		t.Helper()
		check(o, "", func(dry bool) (any, error) {
			return c.SetHardware(ctx, "g", console.SetHardwareRequest{Hardware: h, DryRun: dry})
		})
	}
	p.ok(c.RemoveBackupPlan(ctx, "g", console.BackupOrder{}))
	dir := filepath.Join(p.dir, "manual")
	p.ok(nil, os.Mkdir(dir, 0o700))
	backup := func(dry bool) (any, error) {
		return c.Backup(ctx, "g", console.BackupRequest{Directory: dir, Series: true, DryRun: dry})
	}

	p.hold("b", true)
	p.ok(backup(false))
	p.copies("b")
	running = conflicts.Running{Operation: conflicts.Backup, Host: "b"}
	refusal = "a backup of g is in progress on b: wait for it, or cancel it with `pollux backup stop g`"
	check(conflicts.Backup, "b", backup)
	check(conflicts.Clone, "b", func(dry bool) (any, error) { return c.Clone(ctx, "g", console.RestoreRequest{As: "x", DryRun: dry}) })
	snapshot("s", "b")
	snapshot("s", "") // the primary's host stands in
	p.copies("b")
	check(conflicts.Stop, "", func(dry bool) (any, error) { return c.Stop(ctx, "g", console.StopRequest{DryRun: dry}) })
	p.w.sees("the backup is aborted", func(g *console.Guest) bool { return g.State == "stopped" && g.Backups == nil })

	p.ok(c.SetHardware(ctx, "g", console.SetHardwareRequest{Hardware: raftstate.Hardware{DiskBytes: []uint64{1 << 20}}})) // the size of a fake's copies
	obstacle := filepath.Join(disks.Journal(p.a.cfg.GuestDir("g")), "obstacle")
	p.ok(nil, os.MkdirAll(obstacle, 0o700))
	revert := console.RestoreRequest{Snapshot: "s", Confirm: "g"}
	begun, err := c.Revert(ctx, "g", revert)
	p.ok(nil, err)
	p.w.job(begun.ID, func(j console.DiskJob) bool { return strings.Contains(j.Step, "retrying to move") })
	p.w.openTasks("revert")
	running, refusal = conflicts.Running{Operation: conflicts.Restore, Host: "a", Offline: true}, "a revert of g is in progress on a"
	check(conflicts.Start, "a", func(dry bool) (any, error) { return c.Start(ctx, "g", console.StartRequest{DryRun: dry}) })
	check(conflicts.Restore, "a", func(dry bool) (any, error) { revert.DryRun = dry; return c.Revert(ctx, "g", revert) })
	check(conflicts.Move, "", func(dry bool) (any, error) {
		return c.SetHosts(ctx, "g", console.SetHostsRequest{Hosts: []string{"a"}, DryRun: dry})
	})
	snapshot("t", "a")
	hardware(conflicts.DiskChange, raftstate.Hardware{DiskBytes: []uint64{2 << 20}})
	hardware(conflicts.HardwareChange, raftstate.Hardware{MemoryBytes: 2 * spec().MemoryBytes})
	p.ok(nil, os.Remove(obstacle))
	p.w.does(begun, nil)
	p.a.diskHolds("g", "disk 0 of a")
}

// Removing a host ends the process that has made the backup, so only the task still has the outcome.
func TestBackupOutcomeSurvivesReplicaRemoval(t *testing.T) {
	t.Parallel()
	p := newPlanned(t)
	begun, err := p.w.client.Backup(t.Context(), "g", console.BackupRequest{Directory: p.dir, Series: true})
	p.ok(nil, err)
	p.sees("the backup", func(b *console.Backups) bool { return b.Last != nil && b.Running == nil })
	p.ok(p.w.client.SetHosts(t.Context(), "g", console.SetHostsRequest{Hosts: []string{"a"}}))
	p.w.sees("the replica is gone", func(g *console.Guest) bool { return len(g.Processes) == 1 })
	p.w.task("back up g", "done", func(t console.Task) bool { return t.ID == begun.Task })
}
