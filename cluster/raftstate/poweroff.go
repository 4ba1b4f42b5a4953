package raftstate

import (
	"cmp"
	"fmt"
)

// PoweroffPolicy is what happens when a guest powers itself off.
type PoweroffPolicy string

const (
	PoweroffStop    PoweroffPolicy = "stop"    // it stays off, with an alarm
	PoweroffRestart PoweroffPolicy = "restart" // it is started again
)

// Stored returns the form to store in a Spec. The default is stored as "", which requires no cluster level.
func (p PoweroffPolicy) Stored() PoweroffPolicy {
	if p == PoweroffStop {
		return ""
	}
	return p
}

// Named is the inverse of Stored.
func (p PoweroffPolicy) Named() PoweroffPolicy { return cmp.Or(p, PoweroffStop) }

// CheckPoweroff rejects an unknown policy.
func CheckPoweroff(p PoweroffPolicy) error {
	if p != PoweroffStop && p != PoweroffRestart {
		return fmt.Errorf("on_poweroff = %q: use stop or restart", p)
	}
	return nil
}

// Halt is the cause of a stop that no operator requested.
type Halt string

const (
	HaltPoweroff Halt = "powered-off"
	HaltCrash    Halt = "crashed" // under PanicStop
)

// Text completes a sentence whose subject is the guest.
func (h Halt) Text() string {
	if h == HaltCrash {
		return "crashed and was stopped"
	}
	return "powered itself off"
}

// StoppedByOperator reports whether the guest is intentionally off, as opposed to having powered itself off or crashed.
func (a Assignment) StoppedByOperator() bool { return a.Desired == DesiredStopped && a.Halted == "" }
