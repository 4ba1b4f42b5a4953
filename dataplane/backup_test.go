package dataplane

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"go.uber.org/zap"
	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/cluster/backup/backupstore"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/replica/store"
	"github.com/pollux-ha/pollux/storage/encryption"
	"github.com/pollux-ha/pollux/storage/fsproxy"
)

// The files of a backup arrive one by one. It begins with the last, whatever became of earlier commands.
func TestFilesForABackupCome(t *testing.T) {
	const disks = 3
	var b backups
	file := func() *os.File {
		f, err := os.Create(filepath.Join(t.TempDir(), "f"))
		if err != nil {
			t.Fatal(err)
		}
		return f
	}
	take := func(path string, disk, files int, again bool) ([]*os.File, error) {
		return b.addFile(ipc.Command{Path: path, Disk: disk, Files: files, Again: again}, file(), disks)
	}
	reported := func() ipc.Backup {
		var s ipc.Status
		if b.addStatus(&s); s.Backup == nil {
			return ipc.Backup{}
		}
		return *s.Backup
	}
	waits := func(path string, disk int, again bool) {
		t.Helper()
		if files, err := take(path, disk, 2, again); files != nil || err != nil {
			t.Fatalf("%s begins without all its files: %v, %v", path, files, err)
		}
	}
	// The daemon ends before it has sent the second file. Its successor begins anew, into the same directory and then into another one.
	for _, path := range []string{"/one", "/one", "/two"} {
		waits(path, 0, false)
	}
	if is := reported(); is != (ipc.Backup{}) {
		t.Errorf("a backup whose files have not come counts as under way, and keeps others from it: %+v", is)
	}
	files, err := take("/two", 2, 2, true)
	if err != nil || len(files) != disks || files[0] == nil || files[1] != nil || files[2] == nil {
		t.Fatalf("%v, %v", files, err)
	}
	if is := reported(); is != (ipc.Backup{Path: "/two", Turn: 1}) {
		t.Errorf("reported %+v", is)
	}
	if _, err := take("/three", 0, 1, false); err == nil {
		t.Error("a second one begins meanwhile")
	}
	b.refuse("/three", "busy")
	if is := reported(); is.Path != "/two" || is.Done {
		t.Errorf("the one in progress is reported as %+v", is)
	}
	b.update(func(b *ipc.Backup) { b.Done = true })

	// The first command is rejected, and the second one still arrives. Nothing waits for the first then.
	refused := ipc.Backup{Path: "/four", Done: true, Error: "the log can't be written", Turn: 2}
	b.refuse("/four", refused.Error)
	waits("/four", 2, true)
	if is := reported(); is != refused || b.files != nil {
		t.Errorf("reported %+v, and %d files are kept", is, b.received)
	}
	for _, bad := range [][2]int{{-1, 1}, {disks, 1}, {0, 0}, {0, disks + 1}} {
		if _, err := take("/five", bad[0], bad[1], false); err == nil {
			t.Errorf("disk %d of %d files is taken", bad[0], bad[1])
		}
	}
	waits("/six", 0, false)
	b.close()
	if b.files != nil {
		t.Error("files are left open")
	}
}

// Both copies of a guest can be copied while it runs, and hold the same but for what is on its way.
func TestBackupOfAPair(t *testing.T) {
	r, a, b, _ := pairUp(t)
	disk := a.p.store.Disks()[0]
	want := bytes.Repeat([]byte("kept"), 16<<10)
	if _, err := disk.WriteAt(want, 1<<20); err != nil {
		t.Fatal(err)
	}
	a.p.machine.Lock() // as the disk's worker does
	a.p.roles.Outlet.DiskWritten(0, 1<<20, bytes.Clone(want))
	a.p.machine.Unlock()
	a.p.roles.Engine().EndEpoch()
	captured := a.p.status().EpochCaptured
	r.until("the replica has it", func(raftstate.Assignment) bool { return a.status.EpochAcked >= captured })
	for _, m := range []*member{a, b} {
		file, err := os.Create(filepath.Join(t.TempDir(), "disk0"))
		if err != nil {
			t.Fatal(err)
		}
		defer file.Close()
		r.mu.Lock()
		err = m.conn.Send(ipc.Message{Command: &ipc.Command{Kind: ipc.CommandBackup, Path: "/backup", Files: 1}, File: file})
		r.mu.Unlock()
		if err != nil {
			t.Fatal(err)
		}
		r.until("it is done", func(raftstate.Assignment) bool { return m.status.Backup != nil && m.status.Backup.Done })
		if why := m.status.Backup.Error; why != "" {
			t.Fatal(why)
		}
		got := make([]byte, len(want))
		if _, err := file.ReadAt(got, 1<<20); err != nil || !bytes.Equal(got, want) {
			t.Errorf("the backup of %v lacks what the guest has written: %v", m.p.cfg.ProcessID, err)
		}
		if info, err := file.Stat(); err != nil || info.Size() != disk.Size() {
			t.Errorf("it has %d bytes of %d: %v", info.Size(), disk.Size(), err)
		}

		// The same by a connection, as the daemon writes a series of backups: the second one has nothing new.
		dir := t.TempDir()
		for n, note := range []string{"full backup", "disk0.2.qcow2: 0 MiB"} {
			root, err := fsproxy.OpenLocal(dir)
			if err != nil {
				t.Fatal(err)
			}
			set, err := backupstore.Begin(root, []string{"disk0"})
			if err != nil {
				t.Fatal(err)
			}
			ends, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
			if err != nil {
				t.Fatal(err)
			}
			nears := 0
			set.Near = func() { nears++ }
			written := make(chan error, 1)
			go func() { written <- backupstore.Receive(set, os.NewFile(uintptr(ends[0]), "ours")) }()
			theirs := os.NewFile(uintptr(ends[1]), "theirs")
			r.mu.Lock()
			err = m.conn.Send(ipc.Message{Command: &ipc.Command{Kind: ipc.CommandBackup, Path: "/series", Files: 1, Stream: true, Near: n == 1}, File: theirs})
			r.mu.Unlock()
			theirs.Close()
			if err != nil {
				t.Fatal(err)
			}
			r.until("it is done", func(raftstate.Assignment) bool {
				return m.status.Backup != nil && m.status.Backup.Turn == n+2 && m.status.Backup.Done
			})
			if b := m.status.Backup; b.Error != "" || !strings.Contains(b.Note, note) {
				t.Fatalf("%+v; want %q", b, note)
			}
			if err := <-written; err != nil || nears != n {
				t.Errorf("%v; Near was called %d times", err, nears)
			}
		}
		c, err := backupstore.Open(filepath.Join(dir, "disk0.2.qcow2"), encryption.Keys{})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		if _, err := c.ReadAt(got, 1<<20); err != nil || !bytes.Equal(got, want) || c.Size() != disk.Size() {
			t.Errorf("the series of %v lacks what the guest has written: %v", m.p.cfg.ProcessID, err)
		}
	}
}

// A backup can be stopped by a command, even while its data is not being read, and that does not affect the next one.
func TestBackupIsStopped(t *testing.T) {
	dir := t.TempDir()
	p := &process{log: zap.NewNop(), events: &events{zap: zap.NewNop(), closed: true}}
	var err error
	p.store, err = store.Open(t.Context(), store.Config{
		Guest: "g", Disks: []store.DiskConfig{{Path: filepath.Join(dir, "disk0.raw"), Size: 1 << 20}}, Journal: filepath.Join(dir, "journal"), JournalBytes: 1 << 20,
	})
	if err != nil {
		t.Fatal(err)
	}
	defer p.store.Close()
	ends, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(ends[0])
	deaf := os.NewFile(uintptr(ends[1]), "deaf")
	file, err := os.Create(filepath.Join(dir, "backup"))
	if err != nil {
		t.Fatal(err)
	}
	stop := ipc.Command{Kind: ipc.CommandBackupStop, Reason: "its target hangs"}
	p.executeCommand(stop, nil) // there is none
	p.backUp(ipc.Command{Path: "/deaf", Files: 1, Stream: true}, deaf)
	p.executeCommand(stop, nil)
	p.watchers.Wait()
	if b := p.backups.last; !b.Done || b.Error != "the backup was cancelled: its target hangs" {
		t.Errorf("%+v", b)
	}
	p.executeCommand(stop, nil) // it is over
	p.backUp(ipc.Command{Path: "/next", Files: 1}, file)
	p.watchers.Wait()
	if b := p.backups.last; !b.Done || b.Error != "" || b.Turn != 2 {
		t.Errorf("%+v", b)
	}
}
