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
	// baseCheckInterval is the interval of checks whether the disk copies need a new base. A new primary also waits this long
	// for its first base, because the disks have more urgent work after a failover.
	baseCheckInterval = time.Second
	// maxBaseAge is the age at which a base is replaced if the guest writes.
	maxBaseAge = time.Minute
	// minBaseRegions is how many regions must have been written by then. Fewer are quick to compare, and a new base
	// briefly delays the guest for each region that it writes again.
	minBaseRegions = 32
	// firstPartialDelay is when a sync first saves its progress. The interval then doubles, up to maxBaseAge.
	firstPartialDelay = 4 * time.Second
)

// Record tracks which regions of this host's disks were written since a base, which is a state that both copies have
// had (see replica/writeintent).
type Record interface {
	// Since returns the changes to report to a replica whose record has the given base.
	Since(checkpoint.BaseID) *checkpoint.DiskChanges
	// Count returns the number of regions written since the current base.
	Count() int
	// Begin starts a new base. The caller must then Mark the writes that are in flight.
	Begin(checkpoint.BaseID) bool
	Mark(disk int, offset, n int64) error
	// Commit switches the record to the new base, once the replica has it.
	Commit(checkpoint.BaseID) error
	// Sync makes the disks durable.
	Sync() error
}

// bases keeps the record of changes short while a replica is connected. Regions written before the latest base need no
// comparison when a host rejoins. Both hosts agree on each base. e.mu guards its fields.
type bases struct {
	peer        *peer
	next        checkpoint.BaseID // begun, but not yet confirmed by the replica; zero if none
	epoch       raftstate.Epoch   // first epoch that counts against next
	stream      uint64            // stream on which a base was last proposed
	proposedAt  time.Duration     // time of that proposal
	committedAt time.Duration     // when the last base was agreed; 0 if none since this process became primary
	confirmed   chan checkpoint.BaseID

	stale     bool          // a sync has begun since the last complete base
	syncBegan time.Duration // when that sync began
	synced    []int64       // progress saved in its last partial base
}

// renew is the goroutine that proposes new bases.
func (b *bases) renew() {
	record, t := b.peer.cfg.Record, time.NewTicker(baseCheckInterval)
	defer t.Stop()
	for {
		select {
		case <-b.peer.e.ctx.Done():
			return
		case id := <-b.confirmed:
			b.commit(id)
		case <-t.C:
			// The record may be blocked on its disk, so it is not called under e.mu.
			if s, present := b.due(); s != nil && (!present || record.Count() >= minBaseRegions) {
				b.propose(s, nil)
			} else if s, synced := b.partialDue(); s != nil {
				b.propose(s, synced)
			}
		}
	}
}

// due returns the stream on which to propose a base now, or nil. present is true if a base exists that may still be
// good enough.
func (b *bases) due() (s *stream, present bool) {
	e := b.peer.e
	e.mu.Lock()
	defer e.mu.Unlock()
	s = b.peer.live()
	now := e.cfg.Now()
	switch {
	case s == nil || s.sync != nil || e.ending || e.epochs.Mode() != epochs.Run:
		return nil, false
	case !b.next.IsZero():
		if b.stream == s.id && now-b.proposedAt < maxBaseAge {
			return nil, false
		}
		return s, false
	case b.stale:
		return s, false
	case b.committedAt != 0 && now-b.committedAt < maxBaseAge:
		return nil, false
	}
	return s, b.committedAt != 0
}

// partialDue returns the stream whose sync should save its progress now, or nil.
func (b *bases) partialDue() (s *stream, synced []int64) {
	e := b.peer.e
	e.mu.Lock()
	defer e.mu.Unlock()
	s, peer := b.peer.live(), b.peer.dialer.Peer()
	if s == nil || s.sync == nil || !b.stale || e.ending || !peer.Queries || peer.ProcessID != s.processID || !b.next.IsZero() && b.stream == s.id {
		return nil, nil
	}
	last := max(b.syncBegan, b.committedAt)
	if e.cfg.Now()-last < min(max(last-b.syncBegan, firstPartialDelay), maxBaseAge) {
		return nil, nil
	}
	if synced = s.sync.Synced(); slices.Equal(synced, b.synced) {
		return nil, nil
	}
	b.synced = synced
	return s, synced
}

// propose sends a new base to the replica. The base is partial unless synced is nil.
func (b *bases) propose(s *stream, synced []int64) {
	e, record := b.peer.e, b.peer.cfg.Record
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
				return // the next attempt starts over
			}
		}
	}
	e.mu.Lock()
	if begins {
		// Every write reported so far is in the current epoch or an earlier one. Naming an earlier epoch would be
		// wrong: a replica that dies before it has the current one would lack writes that the new record omits.
		m.Epoch = e.core.Captured() + 1
		e.epochs.End()
		e.kick()
	}
	b.next, b.epoch, b.stream, b.proposedAt = m.Base, m.Epoch, s.id, e.cfg.Now()
	if synced == nil && b.peer.live() == s {
		b.stale = false
	}
	e.unlock()
	if synced != nil {
		b.peer.write(s, &checkpoint.PartialBase{DiskBase: *m, Synced: synced})
		return
	}
	b.peer.write(s, m)
}

// commit commits a base locally after the replica has confirmed it.
func (b *bases) commit(id checkpoint.BaseID) {
	e := b.peer.e
	e.mu.Lock()
	known := id == b.next && !id.IsZero()
	e.mu.Unlock()
	if !known {
		return
	}
	err := b.peer.cfg.Record.Commit(id)
	e.mu.Lock()
	defer e.unlock()
	b.next, b.committedAt = checkpoint.BaseID{}, e.cfg.Now()
	if err != nil {
		e.log.Warn("begin the record of written disk regions again", zap.Error(err))
	}
}

// reported handles the replica's report of its base, which it sends at the start of a sync and to confirm a new base.
func (b *bases) reported(s *stream, id checkpoint.BaseID) {
	if s.sync != nil && s.sync.Base(id) {
		b.stale, b.syncBegan, b.synced = true, b.peer.cfg.Now(), s.sync.Synced()
		if id.IsZero() || id != b.next { // otherwise its confirmation was lost
			return
		}
	}
	select {
	case b.confirmed <- id:
	default: // the base will be proposed again
	}
}
