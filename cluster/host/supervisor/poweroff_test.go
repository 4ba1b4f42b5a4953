package supervisor

import (
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

func TestClassifyStop(t *testing.T) {
	for _, c := range []struct {
		reason    string
		requested bool
		level     int
		halt      raftstate.Halt
		final     raftstate.Epoch
	}{
		{ipc.StopPoweroff, false, 4, raftstate.HaltPoweroff, 9},
		{ipc.StopWatchdog, false, 4, raftstate.HaltCrash, 9},
		{ipc.StopPoweroff, true, 4, "", 9},
		{"on request", false, 4, "", 9},
		{ipc.StopPoweroff, false, 3, "", 0},
	} {
		if got := classifyStop(raftstate.Command{Reason: c.reason, FinalEpoch: 9}, c.requested, c.level); got.Halt != c.halt || got.FinalEpoch != c.final {
			t.Errorf("%+v: %q, %d", c, got.Halt, got.FinalEpoch)
		}
	}
}

func TestOnlyQuickRestartsWait(t *testing.T) {
	halted := raftstate.Assignment{Halted: raftstate.HaltPoweroff}
	if restartDelay(halted, time.Second) == "" || restartDelay(halted, minRestartInterval) != "" || restartDelay(raftstate.Assignment{}, 0) != "" {
		t.Error("wrong delay")
	}
}

func TestForceAfterPowerButtonIsNoTimeout(t *testing.T) {
	var s stopping
	s.next(time.Unix(100, 0), time.Minute)
	s.byForce = true
	if s.next(time.Unix(105, 0), time.Minute) != stepKill || s.forcedReason() != "it was forced off on request" {
		t.Error(s.forcedReason())
	}
}
