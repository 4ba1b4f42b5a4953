package diskjobs

import (
	"testing"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

func TestMemoryForTheForkOfASnapshot(t *testing.T) {
	for _, c := range []struct {
		mode         raftstate.Mode
		spare, wants int64 // in MiB, for a guest of 1024; 0: it is refused
	}{
		{raftstate.Protected, 9000, 1280}, {raftstate.Protected, 128, 128}, {raftstate.Protected, 127, 0},
		{raftstate.Solo, 9000, 256}, {raftstate.Solo, 1056, 32}, {raftstate.Solo, 1055, 0},
	} {
		capacity, err := forkBufferBytes(raftstate.Assignment{Mode: c.mode, Spec: raftstate.Spec{MemoryBytes: 1 << 30}}, uint64(c.spare)<<20)
		if capacity != c.wants<<20 || (err != nil) != (c.wants == 0) {
			t.Errorf("%+v: %d, %v", c, capacity>>20, err)
		}
	}
}
