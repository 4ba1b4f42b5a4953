package member

import (
	"bytes"
	"crypto/rand"
	"os"
	"path/filepath"
	"testing"

	"github.com/pollux-ha/pollux/cluster/backup/restorepoint"
	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/tests/parts/s3"
)

// A plan's locked backup outlasts its cluster, and whatever the cluster's credentials can do to the bucket.
func TestANewClusterRestoresFromALockedBucket(t *testing.T) {
	const target = "s3:vault/pollux"
	server, ctx := s3.Start(t), t.Context()
	key := savedKey()
	cluster := func() loneSite {
		s, plain := loneSite{machine: newMachine(t, "a")}, server.Store
		plain.Bucket = "plain"
		s.cfg.S3 = config.Buckets{"vault": server.Store, "plain": plain}
		s.ok(Init(s.cfg))
		s.start()
		s.catchesUp()
		s.encrypts(key)
		return s
	}
	old, guest, disk := cluster(), spec(), make([]byte, 4<<20)
	rand.Read(disk)
	guest.Hosts, guest.Disks[0].SizeBytes = []string{"a"}, uint64(len(disk))
	old.make("g", guest, runsOn("a"))
	old.halts("g")
	plan := func(dir string, lock int64) error {
		return second(old.client.SetBackupPlan(ctx, "g", console.SetBackupPlanRequest{BackupPlan: console.BackupPlan{Directory: dir, When: "every 366d", Keep: 1, LockSeconds: lock}}))
	}
	requireError(t, "an unknown bucket", plan("s3:other", 0), console.CodeRefused, "[s3.other]")
	requireError(t, "no Object Lock", plan("s3:plain", 3600), console.CodeRefused, "Object Lock")
	backUp := func() {
		rand.Read(disk[:100])
		old.ok(nil, os.WriteFile(filepath.Join(old.cfg.GuestDir("g"), "disk0.raw"), disk, 0o600))
		old.completesPlan()
	}
	old.ok(nil, plan(target, 0))
	backUp()
	backUp()
	old.keepsBackups(2)
	old.ok(nil, plan(target, 3600))
	backUp()
	old.keepsBackups(2, 3)
	old.points(restorepoint.Good, restorepoint.Good)
	old.losesPower()
	server.Wipe(t)

	s := cluster()
	if stored, err := s.client.StoredGuests(ctx, target); err != nil || len(stored.Guests) != 1 {
		t.Fatalf("%+v, %v", stored, err)
	}
	s.ok(s.client.ScanBackups(ctx, "g", console.ScanRequest{Directory: target}))
	s.points(restorepoint.Good, restorepoint.Good)
	s.does(s.client.Restore(ctx, "g", console.RestoreRequest{Directory: target}))
	if got, err := os.ReadFile(filepath.Join(s.cfg.GuestDir("g"), "disk0.raw")); err != nil || !bytes.Equal(got, disk) {
		t.Errorf("the guest has another disk: %v", err)
	}
}
