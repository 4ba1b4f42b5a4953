// Package repair tracks what two hosts repair from each other's copies: pages of guest memory and disk ranges that one
// of them can't read, or that differ. It also has the scrubs that search for such differences.
//
// lockstep/primaryfsm decides what is requested, and whether an answer may be used. The types here have no goroutines.
// The engine's mutex guards them.
package repair

import (
	"time"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/lockstep/primaryfsm"
)

// Pages tracks the unreadable pages of guest memory.
type Pages struct{ damaged map[uint32]*Page }

// Page is an unreadable page.
type Page struct {
	Since    time.Duration // on the engine's clock
	Copy     []byte        // the newest copy from the replica
	repaired chan struct{} // closed by EndRepair; nil before BeginRepair
}

// Found records a damaged page.
func (p *Pages) Found(page uint32, now time.Duration) {
	if p.damaged == nil {
		p.damaged = make(map[uint32]*Page)
	}
	if p.damaged[page] == nil {
		p.damaged[page] = &Page{Since: now}
	}
}

// Repairing returns a channel that is closed when a page has been replaced, or nil if it is not being replaced.
func (p *Pages) Repairing(page uint32) <-chan struct{} {
	if d := p.damaged[page]; d != nil {
		return d.repaired
	}
	return nil
}

// Busy reports whether any page is between BeginRepair and EndRepair.
func (p *Pages) Busy() bool {
	for _, d := range p.damaged {
		if d.repaired != nil {
			return true
		}
	}
	return false
}

// Copied records a page from the replica, and returns the event for the state machine.
func (p *Pages) Copied(stream uint64, m *checkpoint.PageCopy) primaryfsm.Copied {
	if d := p.damaged[m.Page]; d != nil {
		d.Copy = m.Data
	}
	return primaryfsm.Copied{Stream: stream, Page: m.Page, Epoch: m.Epoch, Good: len(m.Data) > 0}
}

// BeginRepair returns a page to replace with its Copy, or nil if it was not reported as damaged. The caller must then
// call EndRepair. A copy that arrives in between is not used.
func (p *Pages) BeginRepair(page uint32) *Page {
	d := p.damaged[page]
	if d == nil {
		return nil
	}
	d.repaired = make(chan struct{})
	return &Page{Since: d.Since, Copy: d.Copy, repaired: d.repaired}
}

// EndRepair records that a page from BeginRepair has been replaced, or can't be.
func (p *Pages) EndRepair(page uint32, d *Page) {
	delete(p.damaged, page)
	close(d.repaired)
}

// GiveUp forgets all damaged pages.
func (p *Pages) GiveUp() { clear(p.damaged) }
