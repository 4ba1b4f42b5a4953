// Package repair keeps track of what two hosts mend with each other's copies: pages of guest memory and ranges of disks that one of them can't read, or that
// differ. The scrubs that look for such differences are here as well.
//
// What is asked for, and whether an answer may be used, is decided in lockstep/primaryfsm. The types have no goroutines; the engine's mutex guards them.
package repair

import (
	"time"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/lockstep/primaryfsm"
)

// Pages are the pages of guest memory that can't be read.
type Pages struct{ damaged map[uint32]*Page }

// Page is one of them.
type Page struct {
	Since  time.Duration // on the engine's clock
	Copy   []byte        // the replica's newest
	mended chan struct{} // closed by Mended; nil: Mend was not called yet
}

// Found notes a damaged page.
func (p *Pages) Found(page uint32, now time.Duration) {
	if p.damaged == nil {
		p.damaged = make(map[uint32]*Page)
	}
	if p.damaged[page] == nil {
		p.damaged[page] = &Page{Since: now}
	}
}

// Mending returns what is closed when a page that is just being replaced has been; nil: it is not being replaced.
func (p *Pages) Mending(page uint32) <-chan struct{} {
	if d := p.damaged[page]; d != nil {
		return d.mended
	}
	return nil
}

// Busy reports whether any page is between Mend and Mended.
func (p *Pages) Busy() bool {
	for _, d := range p.damaged {
		if d.mended != nil {
			return true
		}
	}
	return false
}

// Copied takes a page from the replica, and returns what the core is to hear of it.
func (p *Pages) Copied(stream uint64, m *checkpoint.PageCopy) primaryfsm.Copied {
	if d := p.damaged[m.Page]; d != nil {
		d.Copy = m.Data
	}
	return primaryfsm.Copied{Stream: stream, Page: m.Page, Epoch: m.Epoch, Good: len(m.Data) > 0}
}

// Mend returns a page that is to be replaced with its Copy now, or nil if nobody has reported it. Mended follows. Another copy that arrives meanwhile
// is not used.
func (p *Pages) Mend(page uint32) *Page {
	d := p.damaged[page]
	if d == nil {
		return nil
	}
	d.mended = make(chan struct{})
	return &Page{Since: d.Since, Copy: d.Copy, mended: d.mended}
}

// Mended says that a page from Mend has been replaced, or can't be.
func (p *Pages) Mended(page uint32, d *Page) {
	delete(p.damaged, page)
	close(d.mended)
}

// GiveUp forgets all damaged pages.
func (p *Pages) GiveUp() { clear(p.damaged) }
