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

// Stored is the policy as a Spec has it. The default is empty, so that it needs no cluster level.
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

// Halt is the cause of a stop that nobody ordered.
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

// StoppedByOperator reports whether the guest is meant to stay off. One that has powered itself off or crashed is not.
func (a Assignment) StoppedByOperator() bool { return a.Desired == DesiredStopped && a.Halted == "" }
