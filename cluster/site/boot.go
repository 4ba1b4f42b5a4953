package site

import (
	"fmt"
	"time"

	"github.com/pollux-ha/pollux/internal/textfmt"
)

// BootWait limits how long a host that has just started delays its guests for the other site's answer.
const BootWait = 10 * time.Second

// Reply is the result of a heartbeat to the site that receives copies.
type Reply int

// The values of Reply.
const (
	NoReply      Reply = iota // not asked yet, unreachable, or the token was rejected
	StandingBy                // it has not taken over
	HasTakenOver              // it may be running the guests
)

// Boot is whether a guest that is copied to another site may boot here.
type Boot int

// The values of Boot.
const (
	BootAllowed   Boot = iota
	BootDelayed        // until the site replies, or BootWait is over
	BootUnchecked      // allowed, with an alarm
	BootBlocked
)

// DecideBoot decides from the guest's record, this host's latest heartbeat, and the time since the host began to ask. A
// recorded site failover holds while the site is unreachable.
func DecideBoot(r Record, latest Reply, waited time.Duration) Boot {
	switch {
	case r.TakenOver || latest == HasTakenOver:
		return BootBlocked
	case latest == StandingBy:
		return BootAllowed
	case waited < BootWait:
		return BootDelayed
	}
	return BootUnchecked
}

// Reason explains why the guest does not boot. It is empty if the guest may boot.
func (b Boot) Reason(site string) string {
	switch b {
	case BootDelayed:
		return fmt.Sprintf("waiting up to %v for the site %s to confirm that it is not running the guest", BootWait, site)
	case BootBlocked:
		return fmt.Sprintf("the site %s has taken over, so the guest does not boot here. Bring it back with `pollux site move` there, or stop it there and run `pollux site remove %s`", site, textfmt.Shell(site))
	default:
		return ""
	}
}
