package ipc

import (
	"fmt"
	"time"
)

// CommandProcessFault injects a fault into a data-plane process. The host's daemon carries it out, without the
// process's help.
const CommandProcessFault = "process-fault"

// The kinds of ProcessFault.
const (
	ProcessKilled = "kill" // it is killed at once
	ProcessHangs  = "hang" // it is stopped for a time, and then resumed
)

// MaxProcessHang is the maximum duration of a hang. A process that loses its guest in the meantime is killed earlier.
const MaxProcessHang = time.Minute

// ProcessFault describes a process fault to inject.
type ProcessFault struct {
	Kind    string  `json:"kind"`              // ProcessKilled or ProcessHangs
	Seconds float64 `json:"seconds,omitempty"` // duration of a hang
}

// For returns the duration of the hang.
func (f ProcessFault) For() time.Duration { return time.Duration(f.Seconds * float64(time.Second)) }

// Check returns an error if f is invalid.
func (f ProcessFault) Check() error {
	switch f.Kind {
	case ProcessKilled:
		if f.Seconds != 0 {
			return fmt.Errorf("a killed process does not come back: only a hang (%q) has a duration", ProcessHangs)
		}
		return nil
	case ProcessHangs:
		if !(f.Seconds > 0 && f.Seconds <= MaxProcessHang.Seconds()) {
			return fmt.Errorf("a process hangs for up to %v, not for %v s", MaxProcessHang, f.Seconds)
		}
		return nil
	}
	return fmt.Errorf("a process fault must be %q or %q, not %q", ProcessKilled, ProcessHangs, f.Kind)
}
