package epochs

import (
	"time"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// Capture is what counts of a captured epoch.
type Capture struct {
	Number      raftstate.Epoch
	At          time.Duration
	Dirty       int  // pages that were compared or copied in the pause
	Pages       int  // copied in the pause
	First, Last int  // of these pages; nothing where there are none
	Left        bool // dirty pages were left for the next capture
	Written     int  // bytes of disk writes
	Copied      bool // it brings pages that were copied beside the guest
	Sent        bool // with it the replica has been sent everything that captures don't bring
	Spoke       bool // it holds frames for the network
}

// approach is the way to protection. It decides with which epoch the guest's output begins to wait for the replica.
//
// Before that epoch nobody is entitled to take over, so an epoch may leave dirty pages to the next one. Each capture copies a
// bounded number of pages, which bounds how long the guest stands still. On a resumed stream such epochs don't carry
// checkpoint.FlagSyncing: the entry in Raft's log names a whole epoch as the base, and nobody promotes from an earlier one.
//
// Output begins to wait with a small epoch, once the replica has acknowledged every large one. Otherwise the guest's next answer
// would wait until tens of megabytes have been sent. The guest goes on writing while the last large epoch is on its way. What it
// writes is sent first as well, for as long as each epoch is at most half as large as the one before. Disk writes count, and so do
// the copied blocks of disks. Small epochs that were captured meanwhile for other reasons are also waited for, as long as they are
// few: together they take as long as a large one.
type approach struct {
	bulk   raftstate.Epoch // the newest epoch whose acknowledgement output waits for before it begins to wait for its own
	bytes  int             // size of the last epoch since the replica has been sent everything; 0: there was none
	shrunk int             // size of the last one that was waited for because it had halved. Sizes that go up and down must not delay protection forever
	behind bool            // the replica lacks nothing but pages that the last capture has left
	waits  bool            // the replica has been sent everything and has not acknowledged bulk
	others int             // small epochs that were waited for

	rounds int // passes through the dirty pages since the replica lacks nothing else
	next   int // the page after those of the last capture
}

const (
	// othersMost bounds for how many small epochs output puts off its waiting. A guest that writes to its disks all the time always
	// has one on its way.
	othersMost = 8
	// littleLeft bytes are no reason for one more epoch before output waits: at 1 Gbit/s they take 8 ms.
	littleLeft = 1 << 20
)

// most is how many pages the next capture may copy. It doubles with each pass: a guest that dirties more than that between two
// captures, again and again, will stand still for these pages whenever it is protected, and at the end of its approach for the
// first time.
func (a *approach) most(budget int) int { return budget << min(a.rounds, 20) }

// due reports that another capture brings the guest nearer to protection.
func (a *approach) due(acked raftstate.Epoch) bool { return a.behind || a.waits && acked >= a.bulk }

// halves reports whether size is at most half of an earlier size, or there is none.
func halves(size, earlier int) bool { return earlier == 0 || size <= earlier/2 }

// captured takes an epoch and reports whether output waits from here on. It is not called once output does.
func (a *approach) captured(acked raftstate.Epoch, c *Capture) (complete bool) {
	bytes := c.Pages*checkpoint.PageSize + c.Written
	shrinks := bytes > littleLeft && halves(bytes, a.bytes) && halves(bytes, a.shrunk)
	if c.Copied || c.Left || shrinks {
		a.bulk = c.Number
	}
	whole := c.Sent && !c.Left
	if whole && acked >= a.bulk {
		*a = approach{bulk: a.bulk}
		return true
	}
	if a.waits {
		a.bytes = bytes
		if shrinks {
			a.shrunk = bytes
		}
		if a.bulk < c.Number && a.others < othersMost {
			a.bulk = c.Number
			a.others++
		}
	}
	if a.behind, a.waits = c.Sent && c.Left, whole; a.behind && c.Pages > 0 {
		if c.First < a.next {
			a.rounds++
		}
		a.next = c.Last + 1
	}
	return false
}
