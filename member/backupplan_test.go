package member

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/backup/backupplan"
	"github.com/pollux-ha/pollux/cluster/backup/backupstore"
	"github.com/pollux-ha/pollux/cluster/backup/backupstore/backupstoretest"
	"github.com/pollux-ha/pollux/cluster/backup/restorepoint"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/storage/encryption"
)

// planned is a guest g on a and b with a plan, as the witness sees it.
type planned struct {
	*testing.T
	a, b, w *machine
	dir     string
}

func newPlanned(t *testing.T) *planned {
	p := &planned{T: t}
	p.a, p.b, p.w = trio(t)
	p.a.make("g", spec(), protectedBy("a", "b"))
	top, err := os.MkdirTemp("/var/tmp", "pollux-plan") // no host lets people write into a file system of its own, as the test's is
	p.ok(nil, err)
	t.Cleanup(func() { os.RemoveAll(top) })
	p.dir = filepath.Join(top, "share")
	p.ok(nil, os.Mkdir(p.dir, 0o700))
	p.w.sees("the witness knows the guest", protectedBy("a", "b"))
	// Its time does not come while the test runs.
	when := "daily " + time.Now().UTC().Add(12*time.Hour).Format("15:04")
	p.ok(p.set(console.BackupPlan{Directory: p.dir, When: when, Keep: 2, FullEvery: 2, Check: true}))
	return p
}

func (p *planned) ok(_ any, err error) {
	p.Helper()
	if err != nil {
		p.Fatal(err)
	}
}

func (p *planned) set(plan console.BackupPlan) (*console.Backups, error) {
	return p.w.client.SetBackupPlan(p.Context(), "g", console.SetBackupPlanRequest{Reset: true, BackupPlan: plan, Operator: "ada"})
}

func (p *planned) run() {
	p.Helper()
	p.ok(p.w.client.RunBackupPlan(p.Context(), "g", console.BackupOrder{}))
}

func (p *planned) sees(what string, is func(*console.Backups) bool) *console.Backups {
	p.Helper()
	return p.w.sees(what, func(g *console.Guest) bool { return g.Backups != nil && is(g.Backups) }).Backups
}

// made waits for a good backup in the folder with that number.
func (p *planned) made(folder string, number int) *backupplan.Backup {
	p.Helper()
	return p.sees("the backup is made", func(b *console.Backups) bool {
		return !b.Wanted && b.Last != nil && b.Last.Number == number && strings.Contains(b.Last.Directory, "/g."+folder+".")
	}).Last
}

func (p *planned) copies(host string) {
	p.Helper()
	p.sees(host+" reports its progress", func(b *console.Backups) bool { return b.Running != nil && b.Running.Host == host && b.Running.Of > 0 })
}

// hold has a host's backups stand still, or go on.
func (p *planned) hold(host string, on bool) {
	p.Helper()
	if path := filepath.Join(p.dir, holdsBackups+host); on {
		p.ok(nil, os.WriteFile(path, nil, 0o600))
	} else {
		p.ok(nil, os.Remove(path))
	}
}

func (p *planned) alarms(want ...string) {
	p.Helper()
	p.w.eventually("the alarms about backups are "+strings.Join(want, ", "), func() bool {
		all, err := p.w.client.Alarms(p.Context())
		var codes []string
		for _, a := range all {
			if strings.HasPrefix(a.Code, "backup-") {
				codes = append(codes, a.Code)
			}
		}
		slices.Sort(codes)
		return err == nil && slices.Equal(codes, want)
	})
}

// A plan retains the backups it specifies and reports failures, and its backup can be stopped.
func TestBackupPlan(t *testing.T) {
	t.Parallel()
	p := newPlanned(t)
	ctx := t.Context()
	for want, plan := range map[string]console.BackupPlan{
		"no such file": {Directory: p.dir + "/unmounted", When: "every 1h"}, "system or hidden directory": {Directory: "/etc", When: "every 1h"},
		"not one of the guest": {Directory: p.dir, When: "every 1h", Host: "w"}, "write it like": {Directory: p.dir, When: "nightly"},
	} {
		if _, err := p.set(plan); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: %v, want %q", plan, err, want)
		}
	}

	// The file server is not mounted, on either host.
	p.ok(nil, os.Remove(p.dir))
	p.run()
	p.alarms(alarms.BackupFailed)
	if f := p.sees("why", (*console.Backups).Failing).Failure; !strings.Contains(f.Error, "no such file") || f.InRow == 2 && f.Host != "a" {
		t.Errorf("%+v", f)
	}
	p.ok(nil, os.Mkdir(p.dir, 0o700))
	p.run()
	first := p.made("0001", 1)
	index := backupstoretest.Must(os.Stat(first.Directory + "/g-disk0.1.index"))
	if info, err := os.Stat(backupstoretest.Pack(t, first.Directory, "g-disk0", 1)); err != nil || first.Bytes != index.Size()+info.Size() || first.Host != "b" || !first.Planned || !first.Checked || first.Seconds <= 0 {
		t.Errorf("%+v, %v", first, err)
	}
	p.alarms()

	p.hold("b", true)
	p.run()
	p.copies("b")
	p.ok(p.w.client.StopBackup(ctx, "g", console.BackupOrder{}))
	if b := p.sees("it is stopped", func(b *console.Backups) bool { return b.Running == nil }); b.Wanted || b.Failure != nil || b.Last.Number != 1 {
		t.Errorf("%+v", b)
	}
	if _, err := p.w.client.StopBackup(ctx, "g", console.BackupOrder{}); !isCode(err, console.CodeRefused) {
		t.Errorf("there is nothing to stop: %v", err)
	}
	p.hold("b", false)

	p.run()
	p.made("0001", 2)
	p.run()
	p.made("0002", 1)
	// The first series is not needed any more after the next backup, and something keeps it from being deleted.
	obstacle := filepath.Join(first.Directory, "pollux-damaged.txt")
	p.ok(nil, os.MkdirAll(filepath.Join(obstacle, "x"), 0o700))
	p.run()
	kept := p.made("0002", 2)
	p.alarms(alarms.BackupUndeleted)
	p.ok(nil, os.RemoveAll(obstacle))
	p.run()
	rots := p.made("0003", 1)
	p.alarms()
	folders := func(what string, want ...string) {
		p.w.eventually(what, func() bool {
			left, err := filepath.Glob(p.dir + "/*")
			return err == nil && slices.Equal(left, want)
		})
	}
	folders("the first series is deleted", kept.Directory, rots.Directory)

	// What the next backup builds on is damaged. That backup does not count, and the next one replaces the data.
	backupstoretest.Damage(t, rots.Directory, "g-disk0", 1)
	p.run()
	last := p.made("0003", 2)
	folders("nothing more is deleted", kept.Directory, last.Directory)
	p.w.points(restorepoint.Good, restorepoint.Good, restorepoint.Damaged, restorepoint.Good)
	p.b.eventually("the event log has it all", func() bool {
		log, err := os.ReadFile(p.b.cfg.EventLog())
		text := string(log)
		return err == nil && strings.Count(text, `"outcome":"deleting"`) == 2 && strings.Count(text, `"outcome":"whole"`) == 5 && strings.Contains(text, "g-disk0.1.index: g-disk0.packs/1-")
	})

	p.ok(p.w.client.RemoveBackupPlan(ctx, "g", console.BackupOrder{}))
	p.ok(p.w.client.Backup(ctx, "g", console.BackupRequest{Directory: p.dir, Host: "a"}))
	p.sees("one by hand is known, too", func(b *console.Backups) bool {
		return b.Plan == nil && b.Last.Host == "a" && b.Last.Directory == p.dir && !b.Last.Planned && b.Last.Bytes > 0
	})
}

// A planned backup is made although the daemon that makes it is restarted, and then the host is lost that makes it.
func TestBackupPlanOutlastsHosts(t *testing.T) {
	t.Parallel()
	p := newPlanned(t)
	p.hold("b", true)
	p.run()
	p.copies("b")
	p.b.stop()
	p.b.start()
	if b := p.made("0001", 1); b.Host != "a" {
		t.Errorf("%+v", b)
	}
	p.b.catchesUp()
	p.w.sees("protected", protectedBy("a", "b"))
	p.a.eventually("all know that b is back", func() bool {
		s, err := p.a.client.Status(t.Context())
		return err == nil && alive(s) == 3
	})
	p.run()
	p.copies("b")
	p.b.stop()
	killAll(p.b)
	last := p.made("0001", 2)
	checked, err := backupstore.Check(t.Context(), last.Directory, nil, encryption.Keys{})
	if err != nil || len(checked) != 2 || checked[1].Error != "" || last.Host != "a" {
		t.Errorf("%+v: %+v, %v", last, checked, err)
	}
	p.alarms()
}
