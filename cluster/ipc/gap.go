package ipc

import "time"

// Gap is the interval of a failover or switchover in which no host received the guest's frames, on the host's
// CLOCK_BOOTTIME.
type Gap struct {
	From time.Duration `json:"from"` // the previous primary's last message
	To   time.Duration `json:"to"`   // from here on, the guest receives what reaches its taps
}
