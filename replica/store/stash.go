package store

import (
	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/replica/journal"
)

// Stash makes the writes of a lockstep run since epoch e durable while it is unknown whether another epoch will replace
// them. They go into the journal only: Adopt or a replay after a crash applies them, and the next Reserve discards
// them.
//
// It does nothing if there is a stash already, or a later epoch is reserved or committed. If the writes exceed the
// journal, it keeps the first ones. It must not run concurrently with Adopt.
func (s *Store) Stash(writes []checkpoint.DiskWrite, t raftstate.Term, e raftstate.Epoch) error {
	w := s.w
	return w.do(func() error {
		if !w.beginStash(e) {
			return nil
		}
		if err := w.trimJournal(); err != nil {
			return err
		}
		w.hasRecords = true
		if err := w.appendStash(writes, t, e); err != nil {
			return err
		}
		return w.j.Sync()
	})
}

// beginStash reports whether a stash may follow epoch e, and if so makes reservations wait.
func (w *worker) beginStash(e raftstate.Epoch) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.j == nil || w.stash != nil || w.reserved || w.newest != e || w.space.refusal != nil {
		return false
	}
	w.stash = []job{}
	return true
}

func (w *worker) appendStash(writes []checkpoint.DiskWrite, t raftstate.Term, e raftstate.Epoch) error {
	for n := len(writes); n > 0; n = min(n, len(writes)) {
		slot, err := w.j.Reserve(journal.Size(writes[:n]))
		if err != nil {
			n /= 2
			continue
		}
		number, err := w.j.Append(slot, journal.Epoch{Term: t, Number: e, Writes: writes[:n]})
		if err != nil {
			return err
		}
		w.mu.Lock()
		w.stash = append(w.stash, job{number: number, res: Reservation{writes: writes[:n]}})
		w.mu.Unlock()
		writes = writes[n:]
	}
	return nil
}

func (w *worker) takeStash() []job {
	w.mu.Lock()
	defer w.mu.Unlock()
	jobs := w.stash
	w.stash = nil
	return jobs
}

// discardStash begins a reservation, and discards any stash.
func (w *worker) discardStash() error {
	w.mu.Lock()
	w.reserved = true
	stashed := w.stash != nil
	w.mu.Unlock()
	if !stashed {
		return nil
	}
	return w.do(w.flush)
}

// applyStash writes the stash to the disks, and returns the number of its writes.
func (w *worker) applyStash() (writes int, err error) {
	jobs := w.takeStash()
	if len(jobs) == 0 {
		return 0, nil
	}
	for _, jb := range jobs {
		writes += len(jb.res.writes)
	}
	return writes, w.do(func() error {
		for _, jb := range jobs {
			if err := w.apply(jb.res.writes); err != nil {
				return err
			}
			w.number = jb.number
		}
		return nil
	})
}
