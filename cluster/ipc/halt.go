package ipc

import (
	"cmp"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// Reasons that a process gives in a Stop which the guest has caused.
const (
	StopPoweroff = "the guest asked for power-off"
	StopPanic    = "the guest's kernel has panicked"
	StopWatchdog = "the guest's watchdog has expired"
	StopCrash    = "the guest has crashed"
)

// releasedStops has the causes for the reasons that processes without raftstate.Cause give (until level 6).
var releasedStops = map[string]raftstate.Cause{
	"the guest asked for power-off":    raftstate.CausePoweroff,
	"the guest's kernel has panicked":  raftstate.CauseCrash,
	"the guest's watchdog has expired": raftstate.CauseCrash,
	"the guest has crashed":            raftstate.CauseCrash,
}

// HaltOf classifies a Stop; "": the guest has not caused it.
func HaltOf(stop raftstate.Command) raftstate.Halt {
	switch cmp.Or(stop.Cause, releasedStops[stop.Reason]) {
	case raftstate.CausePoweroff:
		return raftstate.HaltPoweroff
	case raftstate.CauseCrash:
		return raftstate.HaltCrash
	}
	return ""
}
