package lockstep

import (
	crand "crypto/rand"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/lockstep/epochs"
)

const (
	// baseCheck is how often it is looked whether the two disk copies should have a new base. The first one in a primary's
	// time waits for so long as well: after a takeover there is more urgent work for the disks.
	baseCheck = time.Second
	// baseEvery is how old a base gets where the guest writes.
	baseEvery = time.Minute
	// baseRegions is how many regions have been written then: fewer are compared in no time, and to begin anew costs the
	// guest a moment for each region that it goes on writing to.
	baseRegions = 32
	// partialAfter is when a sync first saves its progress. The interval then doubles, up to baseEvery.
	partialAfter = 4 * time.Second
)

// Record remembers which regions of this host's disks were written since a base: a content that both copies have had
// (see replica/writeintent).
type Record interface {
	// Since answers a replica whose record has this base.
	Since(checkpoint.BaseID) *checkpoint.DiskChanges
	// Count is how many regions were written since the present base.
	Count() int
	// Begin begins to make a new base; writes that are under way are to be marked after it.
	Begin(checkpoint.BaseID) bool
	Mark(disk int, offset, n int64) error
	// Commit makes it the record's: the replica has it.
	Commit(checkpoint.BaseID) error
	// Sync makes the disks durable.
	Sync() error
}

// bases keeps the record of changes short while a replica follows: what was written before its newest base needs no comparison when one of the
// hosts comes back. Both hosts agree on each base. The Engine's mutex guards its fields.
type bases struct {
	t      *peer
	next   checkpoint.BaseID // begun, and not taken up by the replica yet; zero: none
	epoch  raftstate.Epoch   // from which on the next one counts
	stream uint64            // on which the replica was told last
	asked  time.Duration     // when it was
	taken  time.Duration     // when the last one was agreed on; 0: none in this time as the primary
	answer chan checkpoint.BaseID

	stale     bool          // a sync has begun since the last complete base
	syncBegan time.Duration // when it did
	synced    []int64       // of its last partial base
}

// renew is the goroutine that proposes new bases.
func (b *bases) renew() {
	record, t := b.t.cfg.Record, time.NewTicker(baseCheck)
	defer t.Stop()
	for {
		select {
		case <-b.t.e.ctx.Done():
			return
		case id := <-b.answer:
			b.takenUp(id)
		case <-t.C:
			// The record may be waiting for its disk: it is not asked with the mutex held.
			if s, present := b.due(); s != nil && (!present || record.Count() >= baseRegions) {
				b.propose(s, nil)
			} else if s, synced := b.partialDue(); s != nil {
				b.propose(s, synced)
			}
		}
	}
}

// due returns the stream on which a base should be named now, or nil. present: there is one, which may still do.
func (b *bases) due() (s *stream, present bool) {
	e := b.t.e
	e.mu.Lock()
	defer e.mu.Unlock()
	s = b.t.live()
	now := e.cfg.Now()
	switch {
	case s == nil || s.fill != nil || e.over || e.epochs.Ordered() != epochs.Run:
		return nil, false
	case !b.next.IsZero():
		if b.stream == s.id && now-b.asked < baseEvery {
			return nil, false
		}
		return s, false
	case b.stale:
		return s, false
	case b.taken != 0 && now-b.taken < baseEvery:
		return nil, false
	}
	return s, b.taken != 0
}

// partialDue returns the stream whose sync should save its progress now, or nil.
func (b *bases) partialDue() (s *stream, synced []int64) {
	e := b.t.e
	e.mu.Lock()
	defer e.mu.Unlock()
	s, peer := b.t.live(), b.t.calls.Peer()
	if s == nil || s.fill == nil || !b.stale || e.over || !peer.Queries || peer.ProcessID != s.processID || !b.next.IsZero() && b.stream == s.id {
		return nil, nil
	}
	last := max(b.syncBegan, b.taken)
	if e.cfg.Now()-last < min(max(last-b.syncBegan, partialAfter), baseEvery) {
		return nil, nil
	}
	if synced = s.fill.Synced(); slices.Equal(synced, b.synced) {
		return nil, nil
	}
	b.synced = synced
	return s, synced
}

// propose names a base, which is partial unless synced is nil.
func (b *bases) propose(s *stream, synced []int64) {
	e, record := b.t.e, b.t.cfg.Record
	e.mu.Lock()
	m := &checkpoint.DiskBase{Base: b.next, Epoch: b.epoch}
	begins := m.Base.IsZero() || b.stale
	e.mu.Unlock()
	if begins {
		_, _ = crand.Read(m.Base[:]) // never fails
		if !record.Begin(m.Base) {
			return
		}
		type span struct {
			disk      int
			offset, n int64
		}
		var changing []span
		e.cfg.Machine.ChangingDisks(func(disk int, offset, n int64) { changing = append(changing, span{disk, offset, n}) })
		for _, w := range changing {
			if record.Mark(w.disk, w.offset, w.n) != nil {
				return // the next one begins anew
			}
		}
	}
	e.mu.Lock()
	if begins {
		// All that had been reported before is in the running epoch at the latest. An earlier one would not do: a replica that dies before
		// it has the running one would lack writes that this host's new record does not name.
		m.Epoch = e.core.Captured() + 1
		e.epochs.End()
		e.kick()
	}
	b.next, b.epoch, b.stream, b.asked = m.Base, m.Epoch, s.id, e.cfg.Now()
	if synced == nil && b.t.live() == s {
		b.stale = false
	}
	e.unlock()
	if synced != nil {
		b.t.write(s, &checkpoint.PartialBase{DiskBase: *m, Synced: synced})
		return
	}
	b.t.write(s, m)
}

// takenUp makes the base that the replica has taken up this host's too.
func (b *bases) takenUp(id checkpoint.BaseID) {
	e := b.t.e
	e.mu.Lock()
	known := id == b.next && !id.IsZero()
	e.mu.Unlock()
	if !known {
		return
	}
	err := b.t.cfg.Record.Commit(id)
	e.mu.Lock()
	defer e.unlock()
	b.next, b.taken = checkpoint.BaseID{}, e.cfg.Now()
	if err != nil {
		e.log.Warn("begin the record of written disk regions again", zap.Error(err))
	}
}

// named takes what the replica says of its base: at the beginning of a synchronization, or because it has taken up a new one.
func (b *bases) named(s *stream, id checkpoint.BaseID) {
	if s.fill != nil && s.fill.Base(id) {
		b.stale, b.syncBegan, b.synced = true, b.t.cfg.Now(), s.fill.Synced()
		if id.IsZero() || id != b.next { // otherwise its confirmation was lost
			return
		}
	}
	select {
	case b.answer <- id:
	default: // it is asked again
	}
}
