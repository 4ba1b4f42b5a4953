package member

import (
	"bytes"
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/cluster/backup/restorepoint"
	"github.com/pollux-ha/pollux/console"
)

// restoresTo wants a restore to give a new guest this disk.
func (s loneSite) restoresTo(r console.RestoreRequest, disk []byte) {
	s.t.Helper()
	r.As, r.Isolated = "probe-"+strings.ToLower(rand.Text()[:6]), true
	s.does(s.client.Restore(s.t.Context(), "g", r))
	if got, err := os.ReadFile(filepath.Join(s.cfg.GuestDir(r.As), "disk0.raw")); err != nil || !bytes.Equal(got, disk) {
		s.t.Fatalf("%+v gives another disk: %v", r, err)
	}
}

func (s loneSite) keepsBackups(want ...int) {
	s.t.Helper()
	s.eventually(fmt.Sprint("the backups are ", want), func() bool {
		var numbers []int
		for _, p := range s.listed() {
			if p.Kind == restorepoint.Backup && p.Status == restorepoint.Good {
				numbers = append(numbers, p.Number)
			}
		}
		return slices.Equal(numbers, want)
	})
}

// By default only the first backup is a full one. Old ones expire singly, and another site gets only changes.
func TestAPlanCopiesEverythingOnce(t *testing.T) {
	t.Parallel()
	const size = 4 << 20
	north, south := newLoneSite(t, "a"), newLoneSite(t, "c")
	disk := north.plansGuest("g", size, 0)
	set, err := north.client.SetBackupPlan(t.Context(), "g", console.SetBackupPlanRequest{BackupPlan: console.BackupPlan{Directory: north.plans, When: "every 366d", Keep: 2}})
	if err != nil || set.Plan.FullEvery != 0 || set.Cost == nil || set.Cost.FreeBytes == nil {
		t.Fatalf("%+v, %v", set, err)
	}
	line := north.sendsTo(south, "north", console.SiteFrom{})
	for number := 1; number <= 5; number++ {
		rand.Read(disk[number<<16:][:100])
		north.ok(nil, os.WriteFile(filepath.Join(north.plans, backupHolds+"g"), disk, 0o600))
		north.completesPlan()
		south.eventually("the copy has arrived", func() bool {
			images, _ := filepath.Glob(fmt.Sprintf("%s/north/g/g.0001.*/g-disk0.%d.qcow2", south.depot, number))
			return len(images) == 1
		})
		last := north.sees("the space is known", func(g *console.Guest) bool { return g.Backups.Space != nil }).Backups.Last
		if sent := line.passed.Swap(0); last.Number != number || number > 1 && (last.Bytes > size/32 || sent > size/4) {
			t.Errorf("%+v; %d bytes were sent", last, sent)
		}
	}
	north.keepsBackups(4, 5)
	north.restoresTo(console.RestoreRequest{Directory: north.plans}, disk)
	south.restoresTo(console.RestoreRequest{Directory: south.depot + "/north/g"}, disk)
	stored, err := north.client.StoredGuests(t.Context(), north.plans)
	if err != nil || len(stored.Guests) != 1 || stored.Guests[0].Name != "g" || stored.Guests[0].DiskBytes != size {
		t.Errorf("%+v, %v", stored, err)
	}
}

// Large backups stand still. One more says why it waits, a small one passes, and its guest's snapshot does not wait for it.
func TestBackupsTakeTurns(t *testing.T) {
	t.Parallel()
	p := newPlanned(t)
	ctx, plan := t.Context(), *p.sees("the plan", func(b *console.Backups) bool { return b.Plan != nil }).Plan
	p.hold("b", true)
	for i, name := range []string{"h", "i", "j"} {
		s := spec()
		s.Hosts, s.Nets, s.Disks[0].SizeBytes = []string{"b"}, nil, 1<<30+1<<20
		p.w.make(name, s, runsOn("b"))
		p.ok(p.w.client.SetBackupPlan(ctx, name, console.SetBackupPlanRequest{BackupPlan: plan}))
		p.ok(p.w.client.RunBackupPlan(ctx, name, console.BackupOrder{}))
		p.w.finds(name, "it is copied, or says why not", func(g *console.Guest) bool {
			b := deref(g.Backups)
			return i < 2 && b.Running != nil || strings.Contains(b.Waiting, "on b, the backups of h, i")
		})
	}
	p.run()
	p.copies("b")
	p.ok(p.w.client.ScheduleSnapshots(ctx, "g", console.ScheduleSnapshotsRequest{SnapshotPlan: console.SnapshotPlan{When: "every 1d", KeepSeconds: 86400}}))
	p.w.eventually("the other host has taken the snapshot", func() bool {
		list, err := p.w.client.Snapshots(ctx, "g")
		return err == nil && len(list.Snapshots) == 1 && list.Snapshots[0].Host == "a"
	})
	for _, name := range []string{"g", "h"} {
		p.ok(p.w.client.StopBackup(ctx, name, console.BackupOrder{}))
	}
	p.w.finds("j", "its turn has come", func(g *console.Guest) bool { return g.Backups.Running != nil && g.Backups.Waiting == "" })
}

// A target is too full for another backup. A shorter retention frees space all the same.
func TestAFullTargetIsPruned(t *testing.T) {
	t.Parallel()
	const size = 4 << 20
	s := newLoneSite(t, "a")
	if err := unix.Mount("tmpfs", s.plans, "tmpfs", 0, "size=19m"); err != nil {
		t.Skipf("needs to mount: %v", err)
	}
	t.Cleanup(func() { unix.Unmount(s.plans, unix.MNT_DETACH) })
	disk := s.plansGuest("g", size, 0)
	backUp := func() {
		rand.Read(disk)
		s.ok(nil, os.WriteFile(filepath.Join(s.plans, backupHolds+"g"), disk, 0o600))
		s.runsPlan("g")
	}
	for _, want := range [][]int{{1}, {1, 2}, {1, 2, 3}} {
		backUp()
		s.keepsBackups(want...)
		s.sees("the backup has ended", func(g *console.Guest) bool { return !g.Backups.Wanted })
	}
	s.ok(s.client.SetBackupPlan(t.Context(), "g", console.SetBackupPlanRequest{BackupPlan: console.BackupPlan{Directory: s.plans, When: "every 366d", Keep: 1}}))
	backUp()
	s.keepsBackups(4)
	s.restoresTo(console.RestoreRequest{Directory: s.plans}, disk)
}
