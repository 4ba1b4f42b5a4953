package keeper

import (
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/link"
	"github.com/pollux-ha/pollux/cluster/pact"
)

func TestClassifyStop(t *testing.T) {
	for _, c := range []struct {
		reason  string
		ordered bool
		level   int
		halt    pact.Halt
		final   pact.Epoch
	}{
		{link.StopPoweroff, false, 4, pact.HaltPoweroff, 9},
		{link.StopWatchdog, false, 4, pact.HaltCrash, 9},
		{link.StopPoweroff, true, 4, "", 9},
		{"by order", false, 4, "", 9},
		{link.StopPoweroff, false, 3, "", 0},
	} {
		if got := classifyStop(pact.Command{Reason: c.reason, FinalEpoch: 9}, c.ordered, c.level); got.Halt != c.halt || got.FinalEpoch != c.final {
			t.Errorf("%+v: %q, %d", c, got.Halt, got.FinalEpoch)
		}
	}
}

func TestOnlyQuickRestartsWait(t *testing.T) {
	halted := pact.Assignment{Halted: pact.HaltPoweroff}
	if restartDelay(halted, time.Second) == "" || restartDelay(halted, restartEvery) != "" || restartDelay(pact.Assignment{}, 0) != "" {
		t.Error("wrong delay")
	}
}

func TestForceAfterPowerButtonIsNoTimeout(t *testing.T) {
	var s stopping
	s.next(time.Unix(100, 0), time.Minute)
	s.byForce = true
	if s.next(time.Unix(105, 0), time.Minute) != stopKills || s.forcedReason() != "it was forced off on request" {
		t.Error(s.forcedReason())
	}
}
