package ipc

import "time"

// Gap is the time of a failover or switchover in which no host took the guest's frames, on the host's CLOCK_BOOTTIME.
type Gap struct {
	From time.Duration `json:"from"` // the previous primary's last message
	To   time.Duration `json:"to"`   // the guest gets what has reached its taps since
}
