package dataplane

import (
	"bytes"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/replica/store/storetest"
)

// TestDisksOfAPair: what can't be read on the primary comes from the replica; what silently changes on the replica is found
// and sent again; a replica whose disk fails leaves the guest where it is.
func TestDisksOfAPair(t *testing.T) {
	r, a, b, _ := pairUp(t)
	r.until("a knows that it is protected", func(raftstate.Assignment) bool { return a.status.Mode == "protected" })
	disk, there := a.p.store.Disks()[0], b.p.store.Disks()[0]
	const at = 8 << 20
	want := bytes.Repeat([]byte("mirrored"), 32<<10)
	write := func() {
		t.Helper()
		if _, err := disk.WriteAt(want, at); err != nil {
			t.Fatal(err)
		}
		a.p.machine.Lock() // as the disk's worker does
		a.p.roles.Outlet.DiskWritten(0, at, bytes.Clone(want))
		a.p.machine.Unlock()
	}
	fail := func(m *member, f ipc.DiskFault) {
		t.Helper()
		f.Seconds = 600
		if err := m.conn.Send(ipc.Message{Command: &ipc.Command{Kind: ipc.CommandDiskFault, DiskFault: &f}}); err != nil {
			t.Fatal(err)
		}
		for end := time.Now().Add(bound); !m.logged(t, ipc.CommandDiskFault, "outcome", f.Kind); r.ask(a) {
			if time.Now().After(end) {
				t.Fatal("the command is not executed")
			}
		}
	}
	write()
	fail(a, ipc.DiskFault{Kind: ipc.DiskUnreadable, Offset: at + 4096, Bytes: 64 << 10})
	got := make([]byte, len(want))
	if _, err := a.p.config.Disks[0].File.ReadAt(got, at); err != nil || !bytes.Equal(got, want) {
		t.Fatalf("read: %v", err)
	}
	if _, err := disk.ReadAt(got, at); err != nil {
		t.Errorf("the disk has not got it back: %v", err)
	}
	r.until("the disk is suspect", func(raftstate.Assignment) bool {
		return len(a.status.SuspectDisks) == 1 && a.status.SuspectDisks[0].Healed > 0
	})

	if _, err := b.p.store.RefreshTracking(t.Context(), time.Now()); err != nil {
		t.Fatal(err)
	}
	if _, err := storetest.Untracked(there.Name()).WriteAt([]byte("rotten"), at+100_000); err != nil {
		t.Fatal(err)
	}
	found := false
	for end := time.Now().Add(bound); !found && time.Now().Before(end); {
		if r.ask(a, b) != a { // a guest that does something ends epochs
			t.Fatal("b answered while a is the primary")
		}
		r.until("any", func(raftstate.Assignment) bool { found = a.status.DiskDiverged > 0; return true })
	}
	if !found {
		t.Fatal("a change of the replica's disk is not found")
	}
	for end := time.Now().Add(bound); !bytes.Equal(got, want) || found; found = false {
		r.ask(a)
		if _, err := there.ReadAt(got, at); err != nil || time.Now().After(end) {
			t.Fatalf("not sent again (%v)", err)
		}
	}
	if a := r.until("still protected", func(raftstate.Assignment) bool { return true }); !protectedBy(processA)(a) {
		t.Errorf("%+v", a)
	}

	fail(b, ipc.DiskFault{Kind: ipc.DiskUnwritable})
	write()
	b.exited(t, ipc.ExitFailed)
	r.until("a is alone", func(x raftstate.Assignment) bool { return x.Mode == raftstate.Solo && x.Primary == processA })
	if r.ask(a) != a {
		t.Error("the guest is gone")
	}
}

// TestHangingDiskIsLeft: a disk that does not answer its guest causes a failover, although the process can't exit
// before the disk has answered.
func TestHangingDiskIsLeft(t *testing.T) {
	r, a, b, _ := pairUp(t)
	r.until("a knows that it is protected", func(raftstate.Assignment) bool { return a.status.Mode == "protected" })
	disk := a.p.store.Disks()[0]
	const at = 8 << 20
	if _, err := disk.WriteAt([]byte("no hole"), at); err != nil {
		t.Fatal(err)
	}
	if err := disk.Inject(ipc.DiskFault{Kind: ipc.DiskHangs, Seconds: 600}); err != nil {
		t.Fatal(err)
	}
	answer := func() {
		if err := disk.Inject(ipc.DiskFault{Kind: ipc.DiskUnreadable, Seconds: 1e-9}); err != nil {
			t.Error(err)
		}
	}
	t.Cleanup(answer)
	a.p.machine.ReadDisk(0, at, 4096, func(int64, int64, []byte) {}, func(error) {})
	r.until("b has taken over", func(x raftstate.Assignment) bool { return x.Primary == processB && x.Mode == raftstate.Solo })
	if r.ask(a, b) != b {
		t.Fatal("a answered after b had taken over")
	}
	a.awaitLogged(t, `"fault"`, "is not responding")
}
