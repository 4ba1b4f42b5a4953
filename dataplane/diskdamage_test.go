package dataplane

import (
	"bytes"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/replica/store/storetest"
)

// The guest is idle, and has never been backed up.
func TestRottenBlocksAreRepairedOnBothHosts(t *testing.T) {
	r, a, b, _ := ledgerPair(t)
	const at = 8 << 20
	want := bytes.Repeat([]byte("mirrored"), 16<<10)
	for i, m := range []*member{a, b} {
		disk := m.p.store.Disks()[0]
		if _, err := disk.WriteAt(want, at); err != nil {
			t.Fatal(err)
		}
		if _, err := m.p.store.RefreshTracking(t.Context(), time.Now()); err != nil {
			t.Fatal(err)
		}
		if _, err := storetest.Untracked(disk.Name()).WriteAt([]byte("rotten"), at+int64(i)<<16); err != nil {
			t.Fatal(err)
		}
	}
	for _, m := range []*member{a, b} {
		r.until("the block is repaired", func(raftstate.Assignment) bool {
			return len(m.status.SuspectDisks) == 1 && len(m.status.DiskDamage) == 0
		})
		got := make([]byte, len(want))
		if _, err := m.p.store.Disks()[0].ReadAt(got, at); err != nil || !bytes.Equal(got, want) {
			t.Errorf("%v has bad data: %v", m.p.cfg.ProcessID, err)
		}
	}
}
