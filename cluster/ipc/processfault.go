package ipc

import (
	"fmt"
	"time"
)

// OrderProcessFault has the process that holds the copy fail. The host's daemon sees to it: the process has no part in it.
const OrderProcessFault = "process-fault"

// How a process fails.
const (
	ProcessKilled = "kill" // it is gone at once
	ProcessHangs  = "hang" // it stands still for a time, and then goes on
)

// MaxProcessHang bounds how long a process hangs. One that has lost its guest meanwhile is killed earlier.
const MaxProcessHang = time.Minute

// ProcessFault says how a process is to fail.
type ProcessFault struct {
	Kind    string  `json:"kind"`              // ProcessKilled or ProcessHangs
	Seconds float64 `json:"seconds,omitempty"` // until one that hangs goes on
}

// For is how long the process hangs.
func (f ProcessFault) For() time.Duration { return time.Duration(f.Seconds * float64(time.Second)) }

// Check says what is wrong with the order.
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
