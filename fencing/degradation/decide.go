package degradation

import "time"

// HangLimit is how long a primary waits for its storage if the replica's works.
const HangLimit = 8 * time.Second

// Action is what a primary should do about its own host.
type Action int

// The actions.
const (
	Stay          Action = iota
	LeaveSlowCPU         // by a switchover, so the guest remains protected
	LeaveSlowDisk        // likewise
	Surrender            // a switchover would wait for the hung storage
)

// Decide compares a primary's host with its replica's. restartDelay is the minimum wait if a failover would reboot the
// guest.
func Decide(primary Host, replica Report, restartDelay time.Duration) (action Action, reason string) {
	healthy := max(replica.CPU, replica.Storage) < lowPercent && !replica.Stalled && !replica.Avoid
	switch {
	case primary.storage.Hung >= max(HangLimit, 4*primary.Silence, restartDelay) && replica.StorageWorks():
		return Surrender, "the disk is not responding, and the replica's is"
	case !healthy || primary.storage.Hung >= HangLimit:
	case primary.CPU.persists():
		return LeaveSlowCPU, "the host stalls repeatedly, and the replica's does not"
	case primary.Disk.persists() && replica.StorageWorks() && replica.DiskTest < primary.latency:
		return LeaveSlowDisk, "the disk is much slower than usual, and slower than the replica's"
	}
	return Stay, ""
}
