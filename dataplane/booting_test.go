package dataplane

import (
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

func TestTheBootTimeBeginsAfterTheStartCommand(t *testing.T) {
	var b booting
	for _, c := range []struct {
		now          time.Duration
		waits, boots bool
	}{{0, false, true}, {time.Second, true, false}, {time.Hour, false, true}, {time.Hour + ipc.BootTime, false, false}} {
		var s ipc.Status
		if c.waits {
			s.Facts = []ipc.Fact{{Kind: ipc.FactAwaitsBoot}}
		}
		if b.addStatus(&s, raftstate.Assignment{PrimaryTerm: 3, Restarted: 3}, c.now); (s.Fact(ipc.FactBooting) != nil) != c.boots {
			t.Errorf("%+v: %+v", c, s.Facts)
		}
	}
}
