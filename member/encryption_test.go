package member

import (
	"bytes"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/backup/restorepoint"
	"github.com/pollux-ha/pollux/cluster/site"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/storage/encryption"
)

func savedKey() console.EncryptionKeyRequest {
	return console.EncryptionKeyRequest{Key: encryption.NewKey(), Saved: true}
}

func (s loneSite) encrypts(key console.EncryptionKeyRequest) {
	s.t.Helper()
	s.eventually("encryption is enabled", func() bool { return second(s.client.EnableEncryption(s.t.Context(), key)) == nil })
}

// filesWith lists the files below some directories that contain a text, except the stand-in's own.
func filesWith(text string, dirs ...string) (found []string) {
	for _, dir := range dirs {
		_ = filepath.WalkDir(dir, func(path string, e fs.DirEntry, _ error) error {
			if e != nil && e.Type().IsRegular() && !strings.HasPrefix(e.Name(), backupHolds) {
				if b, _ := os.ReadFile(path); bytes.Contains(b, []byte(text)) {
					found = append(found, path)
				}
			}
			return nil
		})
	}
	return found
}

func TestEncryptedBackups(t *testing.T) {
	t.Parallel()
	p, ctx, first, next := newPlanned(t), t.Context(), savedKey(), savedKey()
	a, b, w := p.a, p.b, p.w
	p.run()
	p.made("0001", 1)
	requireError(t, "not saved", second(a.client.EnableEncryption(ctx, console.EncryptionKeyRequest{Key: first.Key})), console.CodeNeedsConfirmation, "outside the cluster")
	requireError(t, "on the witness", second(w.client.EnableEncryption(ctx, first)), console.CodeRefused, "on a host")
	b.stop()
	requireError(t, "without b", second(a.client.EnableEncryption(ctx, first)), console.CodeRefused, "b is unreachable")
	b.start()
	b.catchesUp()
	loneSite{machine: a}.encrypts(first)
	requireError(t, "the same key", second(a.client.RotateEncryptionKey(ctx, first)), console.CodeRefused, "already has")
	requireError(t, "raw files", second(a.client.Backup(ctx, "g", console.BackupRequest{Directory: p.dir, DryRun: true})), console.CodeRefused, "can't be encrypted")
	p.run()
	old := p.made("0002", 1)

	// b misses a rotation, and c joins after it.
	b.stop()
	if e, err := a.client.RotateEncryptionKey(ctx, next); err != nil || !slices.Equal(e.Unreachable, []string{"b"}) || !e.Keys[1].Current {
		t.Fatalf("%+v, %v", e, err)
	}
	b.start()
	c := joinAs(t, a, "c", "host")
	const secret = "AGE-SECRET-KEY-1"
	for _, m := range []*machine{b, c} {
		m.eventually("it has fetched the keys", func() bool { return len(encryption.ReadDir(m.cfg.KeysDir()).Public()) == 2 })
	}
	p.run()
	last := p.made("0003", 1)
	w.does(w.client.Restore(ctx, "g", console.RestoreRequest{Directory: old.Directory, Host: "c", As: "probe"}))
	c.diskHolds("probe", "disk 0 of "+old.Host)
	if leaks := append(filesWith("disk 0 of", old.Directory, last.Directory), filesWith(secret, p.dir, w.cfg.StateDir, a.cfg.RaftDir(), a.cfg.EventLog(), a.cfg.RunDir)...); leaks != nil {
		t.Errorf("plaintext or keys in %v", leaks)
	}

	if filesWith(`"key_id":"`+strings.Fields(first.Key)[4], a.cfg.EventLog()) == nil {
		t.Error("the event log does not name the key")
	}

	// A new cluster needs the backup's key and nothing else.
	fresh, restore := newLoneSite(t, "n"), console.RestoreRequest{Directory: p.dir}
	fresh.encrypts(first) // an older backup is readable, and must not be substituted
	requireError(t, "with another key", second(fresh.client.Restore(ctx, "g", restore)), console.CodeRefused, "add-key")
	fresh.ok(fresh.client.AddEncryptionKey(ctx, next))
	fresh.does(fresh.client.Restore(ctx, "g", restore))
	fresh.diskHolds("g", "disk 0 of "+last.Host)

	// A cluster that only reads with the key writes no plaintext, in any directory, until that is requested.
	off := newLoneSite(t, "o")
	off.eventually("the key is added", func() bool { return second(off.client.AddEncryptionKey(ctx, next)) == nil })
	off.does(off.client.Restore(ctx, "g", console.RestoreRequest{Directory: last.Directory}))
	plan := console.SetBackupPlanRequest{BackupPlan: console.BackupPlan{Directory: off.plans, When: "every 1h"}}
	requireError(t, "a plan", second(off.client.SetBackupPlan(ctx, "g", plan)), console.CodeRefused, "--allow-unencrypted")
	for _, allow := range []bool{false, true} {
		begun, err := off.client.Backup(ctx, "g", console.BackupRequest{Directory: off.plans, Series: true, AllowUnencrypted: allow})
		off.ok(nil, err)
		if failure := off.ends(begun.Job); strings.Contains(failure, "--allow-unencrypted") == allow || (filesWith("disk 0 of", off.plans) != nil) != allow {
			t.Errorf("allowed %t: %q", allow, failure)
		}
	}
}

func TestEncryptedSiteCopies(t *testing.T) {
	t.Parallel()
	const patient = "Erika Mustermann"
	north, south := newLoneSite(t, "a"), newLoneSite(t, "c")
	ctx, s, disk, key := t.Context(), spec(), bytes.Repeat([]byte(patient), 1<<18), savedKey()
	s.Hosts, s.Disks[0].SizeBytes = []string{"a"}, uint64(len(disk))
	north.make("g", s, runsOn("a"))
	line := north.sendsTo(south, "north", console.SiteFrom{})
	s.Cmdline = "unencrypted"
	north.make("old", s, runsOn("a"))
	requireError(t, "with an old process", second(north.client.EnableEncryption(ctx, key)), console.CodeRefused, "guest renew old")
	north.halts("old")
	north.encrypts(savedKey())
	north.backsUp(disk)
	north.copyOf("g", "nothing is sent", func(c site.Copy) bool { return strings.Contains(c.Error, "unencrypted") })
	south.encrypts(key)
	south.gets("north", 1)

	north.ok(north.client.RotateEncryptionKey(ctx, savedKey()))
	line.passed.Store(0)
	disk[1<<20]++
	north.backsUp(disk)
	image := south.gets("north", 2)
	if leaks := filesWith(patient, north.plans, south.depot); leaks != nil || line.passed.Load() > 1<<20 {
		t.Errorf("plaintext in %v; %d bytes were sent for one block", leaks, line.passed.Load())
	}
	south.points(restorepoint.Good, restorepoint.Good)

	// A host that has lost its key rotates to another, and loses nothing.
	south.stop()
	south.ok(nil, os.RemoveAll(south.cfg.KeysDir()))
	south.start()
	south.siteAlarm(alarms.EncryptionKey, "add-key")
	south.points(restorepoint.Locked, restorepoint.Locked)
	south.ok(south.client.RotateEncryptionKey(ctx, savedKey()))
	requireError(t, "without the key", second(south.client.TakeOverSite(ctx, "north", console.SiteTakeoverRequest{Confirm: "north"})), console.CodeRefused, "add-key")
	south.ok(south.client.AddEncryptionKey(ctx, key))
	south.takesOver("north", image, disk)
}

func TestBackupsContinueBesideALockedChain(t *testing.T) {
	t.Parallel()
	p := newPlanned(t)
	plan := *p.sees("the plan", func(b *console.Backups) bool { return b.Plan != nil }).Plan
	plan.Keep = 1
	p.ok(p.w.client.SetBackupPlan(t.Context(), "g", console.SetBackupPlanRequest{Reset: true, BackupPlan: plan}))
	backUp := func(folder string, number int) { t.Helper(); p.run(); p.made(folder, number) }
	backUp("0001", 1)
	images, _ := filepath.Glob(p.dir + "/*/g-disk0.*.index*")
	lost, _ := encryption.Parse(encryption.NewKey())
	var locked bytes.Buffer
	p.ok(nil, lost.Public()[0].Write(&locked, func(io.Writer) error { return nil }))
	p.ok(nil, os.WriteFile(images[0]+".age", locked.Bytes(), 0o600))
	p.ok(nil, os.Remove(images[0]))
	p.run()
	p.sees("plaintext is refused", func(b *console.Backups) bool {
		return b.Failing() && strings.Contains(b.Failure.Error, "--allow-unencrypted")
	})
	plan.AllowUnencrypted = true
	p.ok(p.set(plan))
	backUp("0002", 1)
	backUp("0002", 2)
	backUp("0003", 1)
	p.w.eventually("the locked chain and the newest remain", func() bool {
		left, _ := filepath.Glob(p.dir + "/*/g-disk0.*.index*")
		return len(left) == 2 && left[0] == images[0]+".age"
	})
	if b := p.sees("the plan", func(b *console.Backups) bool { return b.Plan != nil }); b.Undeleted != "" {
		t.Error(b.Undeleted)
	}
}
