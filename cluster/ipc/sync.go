package ipc

import (
	"fmt"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/internal/textfmt"
)

// The values of Sync.Stage.
const (
	StageDisks  = "disks"  // from solo to mirrored
	StageMemory = "memory" // from mirrored to protected
)

// Sync is the running stage of a replica's synchronization. Status.SyncDone and Status.SyncTotal belong to it.
type Sync struct {
	Stage           string `json:"stage"`                      // "disks" or "memory"
	To              string `json:"to"`                         // the replica's host
	Round           int    `json:"round,omitempty"`            // of the memory copy, from 1
	BytesPerSecond  uint64 `json:"bytes_per_second"`           // on the link
	SecondsLeft     int64  `json:"seconds_left,omitempty"`     // of this stage; 0 if unknown
	ThrottlePercent int    `json:"throttle_percent,omitempty"` // share of time for which the vCPUs are stopped so that the copy converges
	Waiting         bool   `json:"waiting,omitempty"`          // for the synchronization of another guest
	// TakesTurn is true if other guests may have to wait for this sync. They don't wait for a short one, or one that
	// makes no progress.
	TakesTurn bool `json:"takes_turn,omitempty"`
}

// Pace describes rate, remaining time and throttling, each after a comma. It returns "" if s is nil.
func (s *Sync) Pace() string {
	if s == nil {
		return ""
	}
	var b strings.Builder
	if s.Waiting {
		b.WriteString(", waiting for other guests to synchronize first")
	}
	if s.Round > 1 {
		fmt.Fprintf(&b, ", round %d", s.Round)
	}
	if s.BytesPerSecond > 0 {
		fmt.Fprintf(&b, ", %s/s", textfmt.Size(s.BytesPerSecond))
	}
	if s.SecondsLeft > 0 {
		fmt.Fprintf(&b, ", about %v remaining", time.Duration(s.SecondsLeft)*time.Second)
	}
	if s.ThrottlePercent > 0 {
		fmt.Fprintf(&b, ", vCPUs throttled by %d %% because the guest writes memory too fast for the link", s.ThrottlePercent)
	}
	return b.String()
}
