package link

import (
	"cmp"

	"github.com/pollux-ha/pollux/cluster/pact"
)

// Reasons that a process gives in a Stop which the guest has caused.
const (
	StopPoweroff = "the guest asked for power-off"
	StopPanic    = "the guest's kernel has panicked"
	StopWatchdog = "the guest's watchdog has expired"
	StopCrash    = "the guest has crashed"
)

// releasedStops has the causes for the reasons that processes without pact.Cause give (until level 6).
var releasedStops = map[string]pact.Cause{
	"the guest asked for power-off":    pact.CausePoweroff,
	"the guest's kernel has panicked":  pact.CauseCrash,
	"the guest's watchdog has expired": pact.CauseCrash,
	"the guest has crashed":            pact.CauseCrash,
}

// HaltOf classifies a Stop; "": the guest has not caused it.
func HaltOf(stop pact.Command) pact.Halt {
	switch cmp.Or(stop.Cause, releasedStops[stop.Reason]) {
	case pact.CausePoweroff:
		return pact.HaltPoweroff
	case pact.CauseCrash:
		return pact.HaltCrash
	}
	return ""
}
