package primaryfsm

import (
	"fmt"
	"maps"
	"slices"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// maxDamaged limits the number of pages that may be damaged at once. Beyond it, a failover is faster than repair.
const maxDamaged = 64

// damagedPage is a page of guest memory that can't be read.
type damagedPage struct {
	// since is an epoch after which the page has not been written. Its content is the same in all later epochs, because
	// an unreadable page can't be written either.
	since  raftstate.Epoch
	stream uint64 // the stream on which it was requested; 0 if none
}

// damaged handles a memory error. It normally fetches the replica's copy of the page, or else declares a fault so that
// the replica can take over.
func (c *Core) damaged(ev Damaged) {
	if c.fault != "" {
		return
	}
	why := fmt.Sprintf("uncorrectable memory error in page %d", ev.Page)
	_, known := c.pages[ev.Page]
	switch held := c.stream.state == streamUp && c.stream.synced && c.replicatesMemory(); {
	case (c.entitled().IsZero() || c.a.Mirrored && !c.mirror.wanted && !c.replicatesMemory()) && !ev.Needed && (ev.Dirty || !held):
		// No copy of the page exists, no replica could continue from an earlier state, and the guest may never access
		// it.
		c.detail = why + ", which the guest has not accessed since: it keeps running, but can't be protected here"
		c.lostPage = why
		return
	case known && !ev.Dirty:
		return // already requested
	case !held && c.a.Mirrored:
		c.setFault(raftstate.CauseMemory, why+", and the mirror has no copy of the memory")
	case !held:
		c.setFault(raftstate.CauseMemory, why+", and no replica to repair it from")
	case ev.Dirty:
		c.setFault(raftstate.CauseMemory, why+", written since the last checkpoint")
	case len(c.pages) >= maxDamaged:
		c.setFault(raftstate.CauseMemory, fmt.Sprintf("%s, one of more than %d", why, maxDamaged))
	default:
		if c.pages == nil {
			c.pages = make(map[uint32]damagedPage)
		}
		since := c.captured
		if ev.Held {
			since = c.acked // so that the request need not wait for epochs in flight
		}
		c.fetch(ev.Page, since)
	}
	c.giveUp = c.fault != ""
}

func (c *Core) fetch(page uint32, since raftstate.Epoch) {
	c.pages[page] = damagedPage{since: since, stream: c.stream.id}
	c.emit(Fetch{Stream: c.stream.id, Page: page, Epoch: since})
}

// FetchesPages reports whether any damaged page is waiting for the replica's copy.
func (c *Core) FetchesPages() bool { return len(c.pages) > 0 }

// fetchAgain repeats the outstanding page requests on a resumed stream.
func (c *Core) fetchAgain() {
	for _, page := range slices.Sorted(maps.Keys(c.pages)) {
		c.fetch(page, c.pages[page].since)
	}
}

// copied handles the replica's response to Fetch.
func (c *Core) copied(ev Copied) {
	p, ok := c.pages[ev.Page]
	if !ok || p.stream != ev.Stream {
		return
	}
	if !ev.Good || ev.Epoch < p.since || ev.Epoch > c.captured {
		c.failPages(fmt.Sprintf("uncorrectable memory error in page %d, and the replica has no copy of epoch %d or later", ev.Page, p.since))
		return
	}
	delete(c.pages, ev.Page)
	c.emit(Repair{Page: ev.Page})
}

// loseCopies fails the outstanding page requests when the stream ends before the replica has responded.
func (c *Core) loseCopies(why string) {
	if len(c.pages) > 0 {
		page := slices.Min(slices.Collect(maps.Keys(c.pages)))
		c.failPages(fmt.Sprintf("uncorrectable memory error in page %d, and %s", page, why))
	}
}

func (c *Core) failPages(why string) {
	clear(c.pages)
	if c.fault != "" {
		return
	}
	c.setFault(raftstate.CauseMemory, why)
	c.giveUp = true
}
