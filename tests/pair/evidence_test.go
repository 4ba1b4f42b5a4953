package pair

import (
	"bytes"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/replica/store"
	"github.com/pollux-ha/pollux/replica/store/storetest"
	"github.com/pollux-ha/pollux/storage/cbt"
)

// scrubPass is long enough for the scrub to cover the disk of an idle guest.
const scrubPass = 15 * time.Second

// Where copies differ, a checksum decides and not the role. Without one both versions stay, and both hosts list the range.
func TestEvidenceDecides(t *testing.T) {
	t.Setenv("TMPDIR", "/dev/shm")
	s := newStage(t)
	s.quiet = true
	for n := range 8 {
		mirrored, primaryRots, checksummed := n&1 != 0, n&2 != 0, n&4 != 0
		w := s.run(t, 1, []incident{{kind: "script", after: silence, script: func(w *world) {
			if mirrored {
				w.changeTo(raftstate.Mirror)
			}
			w.resting.Store(true)
			bad, good := w.assignment().Replica.Host, w.assignment().Primary.Host
			if primaryRots {
				bad, good = good, bad
			}
			w.rotAndCheck(bad, good, checksummed)
			w.resting.Store(false)
		}}}, false)
		if w.failed != nil {
			t.Errorf("mirrored %t, primary rots %t, checksummed %t: %s: %s\n%s", mirrored, primaryRots, checksummed, w.failed.rule, w.failed.what, w.traceTail(30))
		}
	}
}

// rotAndCheck changes a sector of one host, and checks both copies after a scrub and after a switchover.
func (w *world) rotAndCheck(bad, good string, checksummed bool) {
	a, disks := w.assignment(), map[string]*store.Disk{}
	for _, p := range []raftstate.ProcessID{a.Primary, a.Replica} {
		disks[p.Host] = w.process(p).store.Disks()[0]
		_, _ = disks[p.Host].WriteAt([]byte("intact"), spareSector) // a hole gets no checksum
	}
	w.sleep(scrubPass)
	rotten := []byte("rotten")
	write := disks[bad].WriteAt // which drops the checksum
	if checksummed {
		write = storetest.Untracked(disks[bad].Name()).WriteAt
	}
	_, _ = write(rotten, spareSector)
	check := func(after string) {
		w.sleep(scrubPass)
		for host, wantRotten := range map[string]bool{good: false, bad: !checksummed} {
			got := make([]byte, len(rotten))
			_, err := disks[host].ReadAt(got, spareSector)
			if err != nil || bytes.Equal(got, rotten) != wantRotten || disks[host].Damaged(spareSector, 1, cbt.Conflict) == checksummed {
				w.violation("evidence", "after %s, %s holds %q and lists %v: %v", after, host, got, disks[host].Damage(), err)
			}
		}
	}
	check("a scrub")
	w.process(a.Primary).switchover()
	w.until("the switchover is done", func() bool { return w.assignment().Primary == a.Replica })
	check("a switchover")
	_, _ = write([]byte("intact"), spareSector)
}
