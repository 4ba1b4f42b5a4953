package epochs

import (
	"time"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// Capture describes a captured epoch.
type Capture struct {
	Number      raftstate.Epoch
	At          time.Duration
	Dirty       int  // pages that were compared or copied in the pause
	Pages       int  // copied in the pause
	First, Last int  // indexes of the first and last of these pages; meaningless if there are none
	Left        bool // dirty pages were left for the next capture
	Written     int  // bytes of disk writes
	Copied      bool // it includes pages that were copied while the guest ran
	Sent        bool // the replica has now been sent everything that does not come from captures
	HasFrames   bool // it holds network frames
}

// convergence is the last phase of a sync. It decides from which epoch on the guest's output waits for the replica.
//
// No failover is allowed before that epoch, so an epoch may leave dirty pages to the next one. Each capture copies a
// bounded number of pages, which bounds the guest's pause. On a resumed stream such epochs don't carry
// checkpoint.FlagSyncing: the Raft entry names a complete epoch as the base, and no replica is promoted from an earlier
// one.
//
// Output starts to wait with a small epoch, once the replica has acknowledged every large one. Otherwise the guest's
// next reply would wait until tens of megabytes have been sent. The guest keeps writing while the last large epoch is
// in flight. Those writes are sent first as well, as long as each epoch is at most half the size of the one before.
// Disk writes and copied disk blocks count towards the size. A few small epochs that were captured meanwhile for other
// reasons are also awaited, because together they take as long as a large one.
type convergence struct {
	bulk  raftstate.Epoch // the newest epoch that must be acknowledged before output starts to wait
	bytes int             // size of the last epoch since the replica was sent everything; 0 if there was none
	// shrunk is the size of the last epoch that was awaited because it had halved. Oscillating sizes must not delay
	// protection forever.
	shrunk      int
	behind      bool // the replica lacks only the pages that the last capture left
	awaitsBulk  bool // the replica has been sent everything, but has not acknowledged bulk
	smallEpochs int  // small epochs that were awaited

	rounds int // passes over the dirty pages since the replica has lacked nothing else
	next   int // the page after those of the last capture
}

const (
	// maxSmallEpochs bounds how many small epochs may delay protection. A guest that writes to its disks continuously
	// always has one in flight.
	maxSmallEpochs = 8
	// negligibleBytes is an epoch size that does not justify another epoch before output waits: it takes 8 ms at 1
	// Gbit/s.
	negligibleBytes = 1 << 20
)

// maxPages returns how many pages the next capture may copy. The number doubles with each pass: a guest that keeps
// dirtying more than that between two captures will pause for those pages in every epoch once it is protected anyway.
func (a *convergence) maxPages(budget int) int { return budget << min(a.rounds, 20) }

// due reports whether another capture brings the guest closer to protection.
func (a *convergence) due(acked raftstate.Epoch) bool {
	return a.behind || a.awaitsBulk && acked >= a.bulk
}

// halves reports whether size is at most half of an earlier size, or there is no earlier size.
func halves(size, earlier int) bool { return earlier == 0 || size <= earlier/2 }

// captured records an epoch and reports whether output waits from now on. It is not called again after that.
func (a *convergence) captured(acked raftstate.Epoch, c *Capture) (complete bool) {
	bytes := c.Pages*checkpoint.PageSize + c.Written
	shrinks := bytes > negligibleBytes && halves(bytes, a.bytes) && halves(bytes, a.shrunk)
	if c.Copied || c.Left || shrinks {
		a.bulk = c.Number
	}
	whole := c.Sent && !c.Left
	if whole && acked >= a.bulk {
		*a = convergence{bulk: a.bulk}
		return true
	}
	if a.awaitsBulk {
		a.bytes = bytes
		if shrinks {
			a.shrunk = bytes
		}
		if a.bulk < c.Number && a.smallEpochs < maxSmallEpochs {
			a.bulk = c.Number
			a.smallEpochs++
		}
	}
	if a.behind, a.awaitsBulk = c.Sent && c.Left, whole; a.behind && c.Pages > 0 {
		if c.First < a.next {
			a.rounds++
		}
		a.next = c.Last + 1
	}
	return false
}
