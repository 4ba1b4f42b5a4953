package process

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"go.uber.org/zap/zaptest"

	"github.com/pollux-ha/pollux/cluster/backup/backupstore"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/storage/fsproxy"
)

// The process sends the contents of its disks to the daemon, and receives the outcome. No incomplete file keeps a name.
func TestSeriesOfAProcess(t *testing.T) {
	dir := t.TempDir()
	p := &Process{
		path: filepath.Join(t.TempDir(), "g"+configSuffix), log: zaptest.NewLogger(t), events: func(any) {},
		wakeup: make(chan struct{}, 1), exited: make(chan struct{}), hello: &ipc.Hello{Capabilities: []string{ipc.CommandBackup}},
	}
	startBackup := func() error {
		names := []string{"g-disk0", "", "g-vars"}
		_, conn, err := p.Stream(dir, names, ipc.StreamOptions{})
		if err != nil {
			return err
		}
		root, err := fsproxy.OpenLocal(dir)
		if err != nil {
			return err
		}
		set, err := backupstore.Begin(root, names)
		if err == nil {
			go func() { _ = backupstore.Receive(set, conn) }() // the process receives the error
		}
		return err
	}
	if err := startBackup(); !errors.Is(err, ErrNoSeries) {
		t.Errorf("a process of an earlier version: %v", err)
	}
	p.hello.Capabilities = append(p.hello.Capabilities, ipc.CapBackupStreams)
	turn := 0
	// begin sends the command, and takes its files as the process does.
	begin := func() (disks []*ipc.BackupDisk) {
		t.Helper()
		if err := startBackup(); err != nil {
			t.Fatal(err)
		}
		for _, m := range p.commands {
			if m.File == nil || !m.Command.Stream || m.Command.Files != 2 || m.Command.Kind != ipc.CommandBackup || m.Command.Path != dir {
				t.Fatalf("command %+v with %v", m.Command, m.File)
			}
			disks = append(disks, &ipc.BackupDisk{Conn: m.File, Number: m.Command.Disk})
		}
		p.commands = nil
		return disks
	}
	end := func(disks []*ipc.BackupDisk) {
		for _, d := range disks {
			d.Conn.Close()
		}
		turn++
		p.updateBackup(&ipc.Backup{Path: dir, Done: true, Turn: turn})
		for end := time.Now().Add(time.Minute); ; time.Sleep(time.Millisecond) {
			if left, err := filepath.Glob(filepath.Join(dir, "*.partial")); err == nil && len(left) == 0 {
				return
			} else if time.Now().After(end) {
				t.Fatalf("%v is left, %v", left, err)
			}
		}
	}
	disks := begin()
	if err := startBackup(); err == nil || !strings.Contains(err.Error(), "already") {
		t.Errorf("two backups at once: %v", err)
	}
	for _, d := range disks {
		if err := errors.Join(d.Truncate(3<<20), d.Data(make([]byte, 2<<20), 0), d.Data([]byte("data"), 2<<20)); err != nil {
			t.Fatal(err)
		}
	}
	for _, d := range disks {
		if err := d.Sync(); err != nil {
			t.Fatal(err)
		}
	}
	if n := disks[1].Note; !strings.Contains(n, "g-disk0.1.qcow2") || !strings.Contains(n, "g-vars.1.qcow2") {
		t.Errorf("the note is %q", n)
	}
	end(disks)

	// It exits midway, or sends something invalid. The next backup is complete.
	disks = begin()
	if err := disks[0].Truncate(1 << 20); err != nil {
		t.Fatal(err)
	}
	end(disks)
	disks = begin()
	err := disks[0].Truncate(1 << 20)
	for range 100 { // the answer comes while the process still writes
		if err == nil {
			err = disks[0].Data(make([]byte, 1<<20), 1<<19)
		}
	}
	if err == nil || !strings.Contains(err.Error(), backupstore.ErrUnknown.Error()) {
		t.Errorf("the process receives %v", err)
	}
	end(disks)
	if all, err := os.ReadDir(dir); err != nil || len(all) != 2 {
		t.Errorf("there are %v, %v", all, err)
	}
}
