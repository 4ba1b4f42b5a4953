package initialsync

import (
	"slices"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/checkpoint"
)

type stalledMachine struct{ Machine }

func (stalledMachine) CopyDisk(int, int64, int64) {}

func TestStalledCopyLeavesOutTheBadSector(t *testing.T) {
	f := &Sync{left: 3 * 4096, disks: []diskSync{{jobs: []span{{0, 3 * 4096}}}}, cfg: Config{
		Machine: stalledMachine{}, Now: func() time.Duration { return 2 * copyTimeout },
		Salvage: func(int, int64, int64, error) ([]checkpoint.BlockRange, error) {
			return []checkpoint.BlockRange{{Offset: 4096, Bytes: 4096}}, nil
		},
	}}
	f.CopyDisks(false)
	if err := f.salvageStalled(); err != nil || f.left != 2*4096 || !slices.Equal(f.disks[0].jobs, []span{{0, 4096}, {2 * 4096, 3 * 4096}}) {
		t.Errorf("%d bytes left in %v: %v", f.left, f.disks[0].jobs, err)
	}
}
