package ipc

import (
	"cmp"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// The reasons that a process gives in a Stop caused by the guest.
const (
	StopPoweroff = "the guest asked for power-off"
	StopPanic    = "the guest's kernel has panicked"
	StopWatchdog = "the guest's watchdog has expired"
	StopCrash    = "the guest has crashed"
)

// releasedStops maps the reasons of older processes, which send no raftstate.Cause, to their causes (until level 6).
var releasedStops = map[string]raftstate.Cause{
	"the guest asked for power-off":    raftstate.CausePoweroff,
	"the guest's kernel has panicked":  raftstate.CauseCrash,
	"the guest's watchdog has expired": raftstate.CauseCrash,
	"the guest has crashed":            raftstate.CauseCrash,
}

// HaltOf classifies a Stop. It returns "" if the guest did not cause it.
func HaltOf(stop raftstate.Command) raftstate.Halt {
	switch cmp.Or(stop.Cause, releasedStops[stop.Reason]) {
	case raftstate.CausePoweroff:
		return raftstate.HaltPoweroff
	case raftstate.CauseCrash:
		return raftstate.HaltCrash
	}
	return ""
}
