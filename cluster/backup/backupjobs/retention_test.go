package backupjobs

import (
	"errors"
	"os"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/cluster/backup/backupplan"
	"github.com/pollux-ha/pollux/cluster/backup/backupstore"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/storage/fsproxy"
)

func TestSuspectBackupsReplaceNoGoodOnes(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	root, err := fsproxy.OpenLocal(t.TempDir())
	must(err)
	defer root.Close()
	folders, plan := backupstore.Folders{Dir: root, Owner: backupstore.Owner{Guest: "g"}}, &backupplan.Posted{Plan: backupplan.Plan{Keep: 2, FullEvery: 1}}
	for i, step := range []struct{ suspect, deletes bool }{{}, {suspect: true}, {suspect: true}, {}, {deletes: true}, {suspect: true}} {
		name, err := folders.Add(nil, time.DateOnly)
		must(err)
		dir, err := root.OpenRoot(name)
		must(err)
		set, err := backupstore.Begin(dir, []string{"g-disk0"})
		must(err)
		fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
		must(errors.Join(err, set.Describe(backupstore.Description{})))
		disk, done := ipc.BackupDisk{Conn: os.NewFile(uintptr(fds[0]), "process")}, make(chan error, 1)
		go func() { done <- backupstore.Receive(set, os.NewFile(uintptr(fds[1]), "daemon")) }()
		if must(disk.Truncate(512)); step.suspect {
			must(disk.MarkSuspect("a block"))
		}
		must(errors.Join(disk.Sync(), disk.Conn.Close(), <-done))
		if cuts, err := expired(t.Context(), folders, plan, func(cut) bool { return false }); err != nil || len(cuts) > 0 != step.deletes {
			t.Errorf("backup %d would delete %v: %v", i, cuts, err)
		}
	}
}
