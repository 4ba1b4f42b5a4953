package ipc

import (
	"testing"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

func TestSizesFollowTheGuest(t *testing.T) {
	for _, c := range []struct{ memory, cpus, configured, cache, hot, budget, burst, extra int }{ // MiB
		{16, 8, 0, 32, 16, 16, 8, 8},
		{512, 1, 0, 256, 64, 16, 256, 480},
		{4096, 2, 0, 512, 128, 32, 384, 892},
		{1 << 20, 64, 0, 1024, 256, 64, 384, 1460},
		{8192, 2, 32, 32, 16, 16, 384, 384},
		{512, 2, 4096, 512, 128, 32, 256, 764},
	} {
		s := SizesFor(&raftstate.Spec{MemoryBytes: uint64(c.memory) << 20, CPUs: c.cpus}, c.configured*PagesPerMiB)
		if s != (Sizes{c.cache * PagesPerMiB, c.hot * PagesPerMiB, c.budget * PagesPerMiB, c.burst * PagesPerMiB}) || s.ExtraBytes() != int64(c.extra)<<20 {
			t.Errorf("%+v: %+v, %d bytes more", c, s, s.ExtraBytes())
		}
	}
}
