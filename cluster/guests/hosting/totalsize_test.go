package hosting

import (
	"testing"

	"github.com/pollux-ha/pollux/cluster/pact"
)

func TestTotalDiskSize(t *testing.T) {
	spec := func(tib uint64) pact.Spec {
		return pact.Spec{Disks: []pact.DiskSpec{{SizeBytes: tib << 39}, {SizeBytes: tib << 39}}}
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
