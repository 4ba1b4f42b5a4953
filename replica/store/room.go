package store

import (
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/pollux-ha/pollux/storage/blockfile"
)

// ErrNoSpace means that a replica accepts no more epochs, because its disks can't grow. The primary continues solo.
var ErrNoRoom = errors.New("the guest's disk copy is out of disk space")

const (
	// spaceRetryInterval is how often a write that found no space is retried.
	roomEvery = 500 * time.Millisecond
	// diskFullTimeout is how long a replica waits for space before it refuses epochs. Until then the journal absorbs
	// them as long as it can, but a failover would have to wait for the disks.
	diskFullTimeout = 5 * time.Second
	// A replica that ran out of space accepts streams again minResumeDelay after space is available. The delay doubles,
	// up to maxResumeDelay, each time it runs out again within resumeDelayReset, because a resync costs both hosts
	// time.
	roomAgainMin = time.Second
	roomAgainMax = 10 * time.Minute
	roomSteady   = 30 * time.Minute
)

// spaceState tracks a worker's lack of disk space. The worker's mutex guards it.
type room struct {
	short    error // the error that a write is waiting out; nil if none
	since    time.Time
	refusal  error // the error with which epochs are refused; nil if they are accepted
	pause    time.Duration
	ended    time.Time // end of the last refusal
	quit     chan struct{}
	quitting sync.Once
}

// StopWaitingForSpace makes a write that finds no disk space fail the store. The write stays in the journal.
func (s *Store) StopWaitingForSpace() { s.w.room.quitting.Do(func() { close(s.w.room.quit) }) }

// SpaceError returns why an accepted epoch can't reach the disks, or why epochs are refused. It returns nil if there is
// enough space.
func (s *Store) Short() error {
	s.w.mu.Lock()
	defer s.w.mu.Unlock()
	if s.w.room.short != nil {
		return s.w.room.short
	}
	return s.w.room.refusal
}

// Refuses returns why a primary should not connect now, or nil if it may.
func (s *Store) Refuses() error {
	s.w.mu.Lock()
	defer s.w.mu.Unlock()
	return s.w.room.refusal
}

// retryWhileFull calls fn until it no longer fails for lack of space.
func (w *worker) withRoom(fn func() error) error {
	for {
		err := fn()
		if !blockfile.NoRoom(err) {
			w.hasRoom()
			return err
		}
		if err := w.awaitRoom(err); err != nil {
			return err
		}
	}
}

// awaitSpace waits until the next retry. It returns an error if there will be none, because the store is closing or has
// failed.
func (w *worker) awaitRoom(why error) error {
	w.mu.Lock()
	r := &w.room
	if r.short == nil {
		r.since = time.Now()
	}
	r.short = why
	w.less.Broadcast()
	w.mu.Unlock()
	if w.hungry.Load() || time.Since(r.since) >= diskFullTimeout {
		w.refuseWhereShort()
	}
	select {
	case <-time.After(roomEvery):
	case <-r.quit:
		return errors.Join(why, w.collect())
	}
	return w.collect()
}

// collect empties the queue and journals what it can, so that Commit never waits for disk space.
func (w *worker) collect() error {
	for {
		select {
		case jb := <-w.queue:
			w.later = append(w.later, jb)
			continue
		default:
		}
		if w.interleave {
			return w.journalLater()
		}
		return nil
	}
}

// refuseIfBlocked refuses further epochs if an accepted one is waiting for space.
func (w *worker) refuseWhereShort() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if r := &w.room; r.short != nil && r.refusal == nil {
		w.refuse(fmt.Errorf("%w: %w", ErrNoRoom, r.short))
	}
}

// refuse makes the store refuse epochs with an error, or accept them again if that is nil. The caller holds w.mu.
func (w *worker) refuse(why error) {
	w.room.refusal = why
	w.hungry.Store(false) // a waiting Reserve returns
	w.less.Broadcast()
	if w.j != nil {
		w.j.Refuse(why)
	}
}

// spaceAvailable records that no write is waiting for space any more.
func (w *worker) hasRoom() {
	w.mu.Lock()
	defer w.mu.Unlock()
	r := &w.room
	if r.short == nil {
		return
	}
	r.short = nil
	if r.refusal == nil {
		return
	}
	if time.Since(r.ended) > roomSteady {
		r.pause = 0
	}
	r.pause = min(max(2*r.pause, roomAgainMin), roomAgainMax)
	time.AfterFunc(r.pause, func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		if r.short == nil {
			r.ended = time.Now()
			w.refuse(nil)
		}
	})
}
