package pair

import (
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/storage/cbt"
)

// spareSector is in the first block of the disk, and the guest never writes it.
const spareSector = 2 * blockBytes

func TestResyncPassesABadSector(t *testing.T) {
	inBothModes(t, func(w *world, replica *process) {
		disk := w.process(w.assignment().Primary).store.Disks()[0]
		replica.kill(false)
		_, _ = disk.WriteAt([]byte("not replicated"), spareSector)
		_ = disk.Inject(ipc.DiskFault{Kind: ipc.DiskUnreadable, Offset: spareSector, Bytes: blockBytes, Seconds: 3600})
		w.until("there is a new replica", func() bool { r := w.assignment().Replica; return !r.IsZero() && r != replica.processID })
		if w.broken() {
			return
		}
		there := w.process(w.assignment().Replica).store.Disks()[0]
		if !disk.Damaged(spareSector, 1, cbt.Unreadable) || !there.Damaged(spareSector, 1, cbt.Lost) {
			w.violation("disk", "the hosts list %v and %v", disk.Damage(), there.Damage())
		}
		_ = disk.Inject(ipc.DiskFault{Kind: ipc.DiskUnreadable, Offset: spareSector, Bytes: blockBytes, Seconds: time.Nanosecond.Seconds()})
		w.until("the sector is replicated", func() bool { return len(there.Damage()) == 0 })
	})
}

func TestMemoryCopyWaitsForAPageRepair(t *testing.T) {
	t.Setenv("TMPDIR", "/dev/shm")
	s := newStage(t)
	s.quiet, s.setUp = true, func(w *world) { w.hurts = true }
	w := s.run(t, 1, []incident{{kind: "script", after: silence, script: func(w *world) {
		w.resting.Store(true) // only a clean page can be repaired
		w.sleep(5 * time.Second)
		a := w.assignment()
		p := w.process(a.Primary)
		p.m.healing = silence / 2
		p.m.hurt(1)
		w.sleep(silence / 10)
		w.setMode(raftstate.Mirror)
		w.until("the guest is mirrored", func() bool { return w.primaryStatus().Mode == ipc.ModeMirrored })
		p.switchover()
		w.sleep(time.Second)
		w.expect(a, a.Replica, 4, 0)
	}}}, false)
	if w.failed != nil {
		t.Errorf("%s: %s\n%s", w.failed.rule, w.failed.what, w.traceTail(60))
	}
}
