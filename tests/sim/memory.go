package sim

import (
	"maps"
	"math/bits"
	"slices"
	"time"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/lockstep/primaryfsm"
	"github.com/pollux-ha/pollux/replica/replicafsm"
)

// pages is how many a guest's memory has. Each of its events writes one and reads one.
const pages = 4

// pageSet has a bit for each page.
type pageSet uint8

const allPages = pageSet(1<<pages - 1)

func (s pageSet) has(page int) bool { return s&(1<<page) != 0 }

// memory is what the pages of a machine, or of a replica's image, really hold: for each, the event that wrote it last.
// It is copied as pages are, and never looked up in the guest's history, so a stale copy shows when it is read.
type memory struct {
	holds [pages]*event
	bad   pageSet // can't be read
}

// rot is content that was never written.
var rot = &event{}

// wrote is the event that has written a page last, in a guest of state e: what the guest must find there.
func (e *event) wrote(page int) *event {
	for e != nil && int(e.page) != page {
		e = e.parent
	}
	return e
}

// loaded is the memory of a guest that has begun from its disk.
func loaded(e *event) memory {
	var m memory
	for i := range m.holds {
		m.holds[i] = e.wrote(i)
	}
	return m
}

// pageMessages are those about damaged pages.
type (
	pagesWanted struct {
		page  int
		epoch raftstate.Epoch
	}
	pageCopy struct {
		page  int
		epoch raftstate.Epoch
		good  bool
		holds *event
	}
	pagesLost struct{ pages pageSet }
)

// touch is the guest at work on two pages; false: its vCPU waits for one of them.
func (p *process) touch(writes, reads int) bool {
	m := &p.machine
	for _, page := range [2]int{writes, reads} {
		if m.memory.bad.has(page) {
			p.engine.damaged(page, true)
			return false
		}
	}
	if have, want := m.memory.holds[reads], m.state.wrote(reads); have != want {
		p.w.fail(checkMemory, "the guest on %s reads what event %d has left in page %d; event %d has written it since", short(p.processID), have.number(), reads, want.number())
	}
	return true
}

// damaged is lockstep's Engine.Damaged. It asks whether the page is dirty when no capture is under way.
func (e *engine) damaged(page int, needed bool) {
	e.p.after(e.w.small()/4, func() {
		if e.healing.has(page) {
			e.damaged(page, needed)
			return
		}
		if e.begun && !e.over && !e.closed && e.p.machine.memory.bad.has(page) {
			dirty := !e.logging || e.mirror.memory != fullMemory || (e.p.machine.dirty&^e.p.machine.forgotten | e.p.machine.unwatched).has(page)
			held := !slices.ContainsFunc(e.inflight, func(ep *epoch) bool { return ep.pages.has(page) || ep.number <= e.image.whole })
			e.feed(primaryfsm.Damaged{Page: uint32(page), Dirty: dirty, Held: held || e.w.mutant.forgetsFlight, Needed: needed})
		}
	})
}

// unreadable reports whether a capture hits a damaged page, and if so reports the damage. The next capture has all that
// this one should have had.
func (e *engine) unreadable(syncing bool) bool {
	m := &e.p.machine
	meets := m.dirty
	if syncing {
		meets = allPages
	}
	if meets &= m.memory.bad; meets == 0 {
		return false
	}
	if e.w.mutant.forgetsHarvest {
		m.forgotten = m.dirty
	}
	e.epochs.Unreadable()
	e.damaged(bits.TrailingZeros8(uint8(meets)), false)
	if s := e.stream; syncing {
		s.why = "a page of guest memory can't be read"
		s.close()
	}
	return true
}

// takePages is what an epoch has of the memory.
func (e *engine) takePages(whole bool) (pageSet, [pages]*event) {
	m := &e.p.machine
	taken := m.dirty
	m.unwatched &= m.unwatched << 1
	if whole {
		taken, m.unwatched = allPages, 0
	}
	m.dirty, m.forgotten = 0, 0
	return taken, m.memory.holds
}

// wants sends the questions about pages whose epochs have been sent.
func (s *stream) askPages() {
	kept := s.wants[:0]
	for _, w := range s.wants {
		if w.epoch > s.sentUpTo {
			kept = append(kept, w)
		} else {
			s.end.send(w)
		}
	}
	s.wants = kept
}

// copied takes the replica's copy of a page.
func (e *engine) copied(s *stream, m pageCopy) {
	e.copies[m.page] = m.holds
	e.step(primaryfsm.Copied{Stream: s.id, Page: uint32(m.page), Epoch: m.epoch, Good: m.good})
}

// repair replaces a page with the copy that arrived last, if the page is still damaged.
func (e *engine) repair(page int) {
	holds := e.copies[page]
	e.epochs.Readable()
	e.healing |= 1 << page
	e.p.after(0, func() {
		e.healing &^= 1 << page
		if m := &e.p.machine.memory; m.bad.has(page) && !e.closed {
			m.holds[page] = holds
			m.bad &^= 1 << page
			e.w.Stats.Healed++
			e.kick()
		}
	})
}

// sendAgain has pages sent whole with the next epoch.
func (e *engine) sendAgain(s *stream, lost pageSet) {
	e.p.machine.dirty |= lost
	s.cached &^= lost
	e.epochs.Resend()
	e.step(primaryfsm.PagesLost{})
	e.kick()
}

// losePage is replica.Side's.
func (s *side) losePage(page int) {
	s.losing |= 1 << page
	s.step(replicafsm.PagesLost{})
}

// lostWith are the pages of no use once an epoch has come: a difference needs what it is one to.
func (i *image) lostWith(m *sent) pageSet {
	if m.memory == disksOnly {
		return 0
	}
	return (i.lost | i.memory.bad&m.deltas) &^ (m.pages &^ m.deltas)
}

// store takes the pages of an epoch.
func (i *image) store(m *sent) {
	i.lost, i.older = i.lostWith(m), i.memory.holds
	if m.memory == disksOnly {
		i.memory = freedMemory
	}
	for page := range pages {
		if m.pages.has(page) && !i.lost.has(page) {
			i.memory.holds[page] = m.holds[page]
			i.memory.bad &^= 1 << page
		}
	}
}

// copies answers a primary that has lost a page.
func (x *session) copies(m pagesWanted) {
	s := x.s
	whole := s.core.HoldsMemory()
	answer := pageCopy{page: m.page, epoch: s.image.epoch}
	if known := (s.image.lost | s.losing).has(m.page) && !s.w.mutant.wrongCopy; whole && s.image.epoch >= m.epoch && !known {
		if s.image.memory.bad.has(m.page) {
			s.losePage(m.page)
		} else {
			answer.good, answer.holds = true, s.image.memory.holds[m.page]
			if s.w.mutant.olderCopy {
				answer.holds = s.image.older[m.page]
			}
		}
	}
	x.end.send(answer)
}

// askAgain asks the primary to resend unusable pages, with one request per loss on this stream.
func (x *session) askAgain() {
	s := x.s
	s.image.lost |= s.losing
	x.askedFor &^= s.losing
	s.losing = 0
	missing := s.image.lost &^ x.askedFor
	x.askedFor = s.image.lost
	if missing != 0 {
		s.step(replicafsm.PagesLost{})
		x.end.send(pagesLost{missing})
	}
}

// damagePage makes the memory under a page fail. The process that uses it may find out by itself, or is notified by the
// kernel.
func (t *activeFault) damagePage() bool {
	p := t.process()
	if p == nil || p.ending {
		return false
	}
	m := &p.side.image.memory
	runs := p.engine != nil && p.machine.running
	if runs {
		m = &p.machine.memory
	} else if p.side.image.epoch == 0 {
		return false
	}
	for again := true; again; again = t.one(4) {
		page, notified := t.rng.IntN(pages), t.one(2)
		p.trace("page %d is damaged", page)
		m.bad |= 1 << page
		m.holds[page] = rot
		switch {
		case !notified:
		case runs:
			p.engine.damaged(page, false)
		default:
			p.after(t.w.small(), func() { p.side.losePage(page) })
		}
	}
	return true
}

// rotPage has a page of a replica hold something else, as the primary's scrub finds out when it compares sums.
func (t *activeFault) rotPage() bool {
	p := t.process()
	if p == nil || p.ending || p.frozen() || p.engine != nil {
		return false
	}
	s, page := p.side, t.rng.IntN(pages)
	if !s.core.HoldsMemory() || s.core.State() != replicafsm.Replica || s.image.memory.bad.has(page) {
		return false
	}
	if !slices.ContainsFunc(slices.Collect(maps.Values(s.sessions)), func(x *session) bool { return x.accepted && !x.over }) {
		return false
	}
	p.trace("page %d has rotted", page)
	s.image.memory.holds[page] = rot
	s.image.lost |= 1 << page
	s.step(replicafsm.PagesLost{})
	if q := t.w.processes[p.host.g.truth().Primary]; q != nil && t.one(2) { // and so does the other copy
		q.after(t.upTo(5*time.Millisecond), func() {
			if q.engine != nil && q.machine.running {
				q.trace("page %d is damaged", page)
				q.machine.memory.bad |= 1 << page
				q.machine.memory.holds[page] = rot
			}
		})
	}
	return true
}
