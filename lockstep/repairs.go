package lockstep

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/lockstep/primaryfsm"
	"github.com/pollux-ha/pollux/lockstep/repair"
	"github.com/pollux-ha/pollux/vmm"
)

// ErrNotPrimary means that this process no longer runs the guest, so the result of a pending read is not needed.
var ErrNotPrimary = errors.New("this process does not run the guest any more")

// pageRepairer is a machine that can repair unreadable pages.
type pageRepairer interface {
	// PageDirty reports whether a page has been written since the last capture.
	PageDirty(page int) (bool, error)
	// StillDamaged reports whether a page that was reported as damaged is still unreadable.
	StillDamaged(page int) bool
	Heal(page int, data []byte) error
	// GiveUpDamage fails all accesses that wait for a damaged page.
	GiveUpDamage()
	// FoundDamaged reports an unreadable page that the guest has not accessed.
	FoundDamaged(page int)
}

// repairs replaces data that either host can't read with the other host's copy. It reports damage and received copies
// to the state machine, which decides what to fetch and what to do with it. e.mu guards its fields.
type repairs struct {
	e       *Engine
	pages   repair.Pages
	reads   repair.Reads
	samples repair.Samples

	connected uint64 // ID of the stream that Config.Checksums is connected to
}

// Damaged handles an unreadable page of guest memory. It is called from the machine's Config.OnMemoryFault.
func (e *Engine) Damaged(f vmm.MemoryFault) { e.repairs.damaged(f) }

// FetchBlocks reads p at offset from the replica's copy of a disk, after a local read has failed. It blocks while it is
// undecided which host continues. The caller must prevent writes to the range meanwhile, as a disk worker does.
func (e *Engine) FetchBlocks(disk int, p []byte, offset int64) error {
	for len(p) > 0 {
		n := min(len(p), checkpoint.MaxBlockBytes)
		if err := e.repairs.read(disk, p[:n], offset); err != nil {
			return err
		}
		p, offset = p[n:], offset+int64(n)
	}
	return nil
}

func (r *repairs) damaged(f vmm.MemoryFault) {
	e, now, page := r.e, r.e.cfg.Now(), uint32(f.Page)
	e.mu.Lock()
	defer e.unlock()
	wait := func(done <-chan struct{}) {
		e.unlock()
		<-done
		e.mu.Lock()
	}
	for !e.ending && e.begun {
		if repaired := r.pages.Repairing(page); repaired != nil {
			wait(repaired) // this report may be a duplicate, or new damage
			continue
		}
		if e.capturing {
			wait(e.captureDone) // the page's epoch is known only after the capture
			continue
		}
		from := e.core.Captured()
		e.unlock()
		damaged, dirty := r.checkPage(f.Page)
		e.mu.Lock()
		if !damaged {
			e.epochs.Readable()
			e.kick() // a checkpoint may have waited for it
			return
		}
		if e.capturing || e.core.Captured() != from {
			continue // a capture intervened, so the result may be stale
		}
		r.pages.Found(page, now)
		e.step(primaryfsm.Damaged{Page: page, Dirty: dirty, Held: !e.peer.mayChange(page), Needed: !f.Optional})
		return
	}
}

// checkPage reports whether a damaged page is still unreadable, and whether it may have been written since the latest
// captured epoch.
func (r *repairs) checkPage(page int) (damaged, dirty bool) {
	m, ok := r.e.cfg.Machine.(pageRepairer)
	if !ok {
		return true, true
	}
	dirty, err := m.PageDirty(page)
	if err != nil {
		r.e.log.Debug("ask for a damaged page's state", zap.Int("page", page), zap.Error(err))
	}
	// The order matters: a page that was repaired since the report may also have been written since.
	return m.StillDamaged(page), dirty || err != nil
}

// fetch executes primaryfsm.Fetch.
func (r *repairs) fetch(a primaryfsm.Fetch) {
	e, s := r.e, r.e.peer.stream
	switch {
	case s == nil || s.id != a.Stream:
	case a.Epoch <= e.core.Acked(): // don't queue behind an epoch that is being sent: the guest may be blocked
		e.deferred = append(e.deferred, func() { e.peer.write(s, &checkpoint.PagesWanted{Epoch: a.Epoch, Pages: []uint32{a.Page}}) })
	default:
		s.requests.AskPage(a.Page, a.Epoch)
		s.wakeSender()
	}
}

// repairPage executes primaryfsm.Repair.
func (r *repairs) repairPage(page uint32) {
	e := r.e
	m, ok := e.cfg.Machine.(pageRepairer)
	if !ok {
		return
	}
	d := r.pages.BeginRepair(page)
	if d == nil {
		return
	}
	e.epochs.Readable()
	e.deferred = append(e.deferred, func() {
		err := m.Heal(int(page), d.Copy)
		e.mu.Lock()
		r.pages.EndRepair(page, d)
		e.mu.Unlock()
		if err != nil {
			e.Fault(raftstate.CauseMemory, err.Error())
			return
		}
		took := e.cfg.Now() - d.Since
		e.mu.Lock()
		e.stats.heals++
		e.stats.add(phaseHeal, took)
		e.memory.reconcile()
		e.kick() // a checkpoint may have waited for it
		e.mu.Unlock()
		e.log.Warn("a damaged page of guest memory was repaired", zap.Uint32("page", page), zap.Duration("took", took))
		e.cfg.Host.Healed(int(page), took)
	})
}

// giveUp executes primaryfsm.GiveUp.
func (r *repairs) giveUp() {
	r.pages.GiveUp()
	if m, ok := r.e.cfg.Machine.(pageRepairer); ok {
		r.e.deferred = append(r.e.deferred, m.GiveUpDamage)
	}
}

// read waits for the replica's copy of a range that fits in one message.
func (r *repairs) read(disk int, p []byte, offset int64) error {
	e := r.e
	e.mu.Lock()
	if !e.begun || e.ending {
		e.unlock()
		return ErrNotPrimary
	}
	read := r.reads.Add(disk, offset, len(p))
	// Every write to the range was reported before this read began.
	written := repair.Written(e.diskWrites.writes, &checkpoint.DiskWrite{Disk: uint8(disk), Offset: offset, Data: p})
	e.step(primaryfsm.ReadFailed{Read: read.ID, Written: written})
	e.unlock()
	err := <-read.Done
	if err == nil {
		copy(p, read.Data)
	}
	return err
}

// fetchBlocks executes primaryfsm.FetchBlocks.
func (r *repairs) fetchBlocks(a primaryfsm.FetchBlocks) {
	s := r.e.peer.stream
	if s == nil || s.id != a.Stream {
		return
	}
	if q, ok := r.reads.Ask(a.Read, a.Epoch, r.e.cfg.Now()); ok {
		s.requests.AskBlocks(q)
		s.wakeSender()
	}
}

// expireReads times out block requests that the replica has not answered.
func (r *repairs) expireReads(s *stream, now time.Duration) {
	for _, q := range r.reads.Overdue(now) {
		r.e.log.Warn("the replica did not return its disk's content", zap.Int64("offset", q.Offset), zap.Uint64("epoch", uint64(q.Epoch)))
		r.e.step(primaryfsm.BlocksCopied{Stream: s.id, Read: q.ID})
	}
}

// pagesLost resends pages in full with the next epoch, because the replica's copies are unusable. The replica
// acknowledges nothing until they arrive, so that epoch is captured even if the in-flight limit has been reached.
func (r *repairs) pagesLost(s *stream, m *checkpoint.PagesLost) error {
	e := r.e
	ram := e.cfg.Machine.RAM()
	for _, p := range m.Pages {
		if err := ram.MarkDirty(int(p)); err != nil {
			return fmt.Errorf("%w: the replica has lost a page that it can't have: %w", checkpoint.ErrCorrupt, err)
		}
	}
	s.forget = append(s.forget, m.Pages...)
	e.stats.resent += uint64(len(m.Pages))
	if m.Differs {
		e.stats.diverged += uint64(len(m.Pages))
	}
	e.memory.pagesLost()
	e.epochs.Resend()
	e.step(primaryfsm.PagesLost{})
	e.kick()
	e.log.Error("resending pages that are unusable on the replica", zap.Uint32s("pages", m.Pages), zap.Bool("differs", m.Differs))
	e.deferred = append(e.deferred, func() { e.cfg.Host.ReplicaLost(m.Pages, m.Differs) })
	return nil
}

// blocksLost resends disk ranges whose copies on the replica are unusable. Like any copy, they are ordered with the
// guest's writes.
func (r *repairs) blocksLost(m *checkpoint.BlocksLost) error {
	e := r.e
	disks := e.cfg.disks()
	if int(m.Disk) >= len(disks) {
		return fmt.Errorf("%w: the replica has lost a part of disk %d, the guest has %d", checkpoint.ErrCorrupt, m.Disk, len(disks))
	}
	if !r.comparable() {
		return nil
	}
	if c := e.cfg.Checksums; c != nil && m.Differs { // an older replica requests every range that differs
		m.Ranges = slices.DeleteFunc(m.Ranges, func(b checkpoint.BlockRange) bool { return c.MayBeDamaged(int(m.Disk), b.Offset, int64(b.Bytes)) })
		if len(m.Ranges) == 0 {
			return nil
		}
	}
	bytes, err := r.samples.Lost(m, disks[m.Disk].Size())
	if err != nil {
		return err
	}
	for _, b := range m.Ranges {
		e.deferred = append(e.deferred, func() { e.cfg.Machine.CopyDisk(int(m.Disk), b.Offset, int64(b.Bytes)) })
	}
	e.stats.diskResent += uint64(bytes)
	if m.Differs {
		e.stats.diskDiverged += uint64(bytes)
	}
	e.log.Error("resending disk ranges that are unusable on the replica", zap.Uint8("disk", m.Disk), zap.Bool("differs", m.Differs),
		zap.Int64("first", m.Ranges[0].Offset), zap.Int64("bytes", bytes))
	e.deferred = append(e.deferred, func() { e.cfg.Host.ReplicaDiskLost(int(m.Disk), m.Ranges, m.Differs) })
	return nil
}
