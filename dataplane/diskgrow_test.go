package dataplane

import (
	"bytes"
	"slices"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// The disk of a running guest grows on both hosts, and the guest stays protected. What is written beyond the old end
// survives a failover, and a process that starts later becomes its replica.
func TestDiskOfAPairGrows(t *testing.T) {
	r, a, b, certs := pairUp(t)
	now := r.until("a knows that it is protected", func(raftstate.Assignment) bool { return a.status.Mode == "protected" })
	for _, m := range []*member{a, b} {
		if !slices.Contains(m.hello.Capabilities, ipc.CapGrowDisks) {
			t.Errorf("%v does not report that its disks can grow", m.p.cfg.ProcessID)
		}
	}
	const at = diskBytes + 1<<20
	v := r.propose(raftstate.Command{Kind: raftstate.SetHardware, Guest: "g", Term: now.Term, Hardware: raftstate.Hardware{DiskBytes: []uint64{2 * diskBytes}}})
	if !v.Applied {
		t.Fatal(v.Reason)
	}
	for end := time.Now().Add(bound); a.p.store.Sizes()[0] != 2*diskBytes || b.p.store.Sizes()[0] != 2*diskBytes; r.ask(a) {
		if time.Now().After(end) {
			t.Fatalf("%v on a, %v on b", a.p.store.Sizes(), b.p.store.Sizes())
		}
	}
	want := bytes.Repeat([]byte("new room"), 8<<10)
	if _, err := a.p.config.Disks[0].File.WriteAt(want, at); err != nil {
		t.Fatal(err)
	}
	a.p.machine.Lock() // as the disk's worker does
	a.p.roles.Outlet.DiskWritten(0, at, bytes.Clone(want))
	a.p.machine.Unlock()
	for range 3 { // whose answers wait for the write
		if r.ask(a, b) != a {
			t.Fatal("b answered while a is the primary")
		}
	}
	if after := r.until("still protected", protectedBy(processA)); after.Term != now.Term {
		t.Errorf("protection was lost: %+v", after)
	}

	r.kill(a)
	r.until("b has taken over", func(x raftstate.Assignment) bool { return x.Primary == processB && x.Mode == raftstate.Solo })
	if r.ask(b) != b {
		t.Fatal("the wrong host answered")
	}
	got := make([]byte, len(want))
	if _, err := b.p.config.Disks[0].File.ReadAt(got, at); err != nil || !bytes.Equal(got, want) {
		t.Errorf("what was written to the new space is not on b: %v", err)
	}
	r.launch(raftstate.ProcessID{Host: "a", Incarnation: 0xa2}, a.dir, certs["a"])
	r.until("protected again", protectedBy(processB))
}

func TestOnlyTheSameDisksGrow(t *testing.T) {
	had := raftstate.Spec{Disks: []raftstate.DiskSpec{{SizeBytes: 1 << 20}}}
	for name, c := range map[string]struct {
		disks []raftstate.DiskSpec
		same  bool
	}{
		"larger":                   {[]raftstate.DiskSpec{{SizeBytes: 2 << 20}}, true},
		"another one in its place": {[]raftstate.DiskSpec{{SizeBytes: 2 << 20, Since: 4}}, false},
		"one more, with the number that the firmware's has": {[]raftstate.DiskSpec{{SizeBytes: 1 << 20}, {SizeBytes: 1 << 30, Since: 4}}, false},
	} {
		if sameDisks(raftstate.Spec{Disks: c.disks}, had) != c.same {
			t.Errorf("%s: the same is %t", name, !c.same)
		}
	}
}
