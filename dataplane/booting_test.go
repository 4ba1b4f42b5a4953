package dataplane

import (
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/link"
	"github.com/pollux-ha/pollux/cluster/pact"
)

func TestTheBootTimeBeginsAfterTheStartOrder(t *testing.T) {
	var b booting
	for _, c := range []struct {
		now          time.Duration
		waits, boots bool
	}{{0, false, true}, {time.Second, true, false}, {time.Hour, false, true}, {time.Hour + link.BootTime, false, false}} {
		var s link.Status
		if c.waits {
			s.Facts = []link.Fact{{Kind: link.FactAwaitsBoot}}
		}
		if b.tell(&s, pact.Assignment{Tenure: 3, Restarted: 3}, c.now); (s.Fact(link.FactBooting) != nil) != c.boots {
			t.Errorf("%+v: %+v", c, s.Facts)
		}
	}
}
