package admission

import (
	"testing"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

func TestTotalDiskSize(t *testing.T) {
	spec := func(tib uint64) raftstate.Spec {
		return raftstate.Spec{Disks: []raftstate.DiskSpec{{SizeBytes: tib << 39}, {SizeBytes: tib << 39}}}
	}
	for _, c := range []struct {
		now, wanted uint64
		refused     bool
	}{{0, 120, false}, {0, 121, true}, {100, 121, true}, {126, 126, false}, {126, 127, true}} {
		if err := checkTotalSize(spec(c.now), spec(c.wanted)); (err != nil) != c.refused {
			t.Errorf("from %d to %d TiB: %v", c.now, c.wanted, err)
		}
	}
}
