package process

import (
	"errors"
	"path/filepath"
	"testing"
	"testing/synctest"

	"go.uber.org/zap/zaptest"

	"github.com/pollux-ha/pollux/cluster/ipc"
)

func TestOneBackupAtATime(t *testing.T) { synctest.Test(t, oneBackupAtATime) }

func oneBackupAtATime(t *testing.T) {
	dir := t.TempDir()
	p := &Process{
		path: filepath.Join(t.TempDir(), "g"+configSuffix), log: zaptest.NewLogger(t), events: func(any) {},
		wakeup: make(chan struct{}, 1), exited: make(chan struct{}), hello: &ipc.Hello{Capabilities: []string{ipc.CapBackupStreams}},
	}
	names := []string{"g-disk0", "", "g-vars"}
	startBackup := func() (*BackupJob, error) {
		job, conn, err := p.Stream(dir, names, ipc.StreamOptions{})
		if err == nil {
			conn.Close()
		}
		return job, err
	}
	failsWith := func(want string, end func()) {
		t.Helper()
		job, err := startBackup()
		if err != nil {
			t.Fatal(err)
		}
		if _, err := startBackup(); err == nil {
			t.Error("two backups at once")
		}
		end()
		if err := job.Wait(t.Context()); err == nil || err.Error() != want {
			t.Errorf("%v, want %s", err, want)
		}
		synctest.Wait()
	}
	failsWith("no space", func() {
		if b := p.updateBackup(&ipc.Backup{Path: dir, Done: true, Error: "the one before", Turn: 0}); b.Done {
			t.Errorf("%+v is reported while the next one is starting", b)
		}
		p.updateBackup(&ipc.Backup{Path: dir, Turn: 1})
		p.updateBackup(&ipc.Backup{Path: dir, Done: true, Error: "no space", Turn: 1})
	})
	later := ipc.Status{Backup: &ipc.Backup{Path: "/other", Done: true}, RecentBackups: p.recentBackups}
	if b := later.BackupInto(dir); b == nil || b.Error != "no space" {
		t.Errorf("after the next backup, its outcome is %+v", b)
	}
	failsWith(backupInterrupted, func() { p.dropCommands(p.commands[2:]) }) // the process does not read
	failsWith(backupInterrupted, func() { p.handleExit(1) })
	if _, err := startBackup(); !errors.Is(err, errExited) {
		t.Errorf("a backup by a process that has ended: %v", err)
	}
}
