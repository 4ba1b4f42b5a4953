package store

import (
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/pollux-ha/pollux/storage/blockfile"
)

// ErrNoSpace means that a replica accepts no more epochs, because its disks can't grow. The primary continues solo.
var ErrNoSpace = errors.New("the guest's disk copy is out of disk space")

const (
	// spaceRetryInterval is how often a write that found no space is retried.
	spaceRetryInterval = 500 * time.Millisecond
	// diskFullTimeout is how long a replica waits for space before it refuses epochs. Until then the journal absorbs
	// them as long as it can, but a failover would have to wait for the disks.
	diskFullTimeout = 5 * time.Second
	// A replica that ran out of space accepts streams again minResumeDelay after space is available. The delay doubles,
	// up to maxResumeDelay, each time it runs out again within resumeDelayReset, because a resync costs both hosts
	// time.
	minResumeDelay   = time.Second
	maxResumeDelay   = 10 * time.Minute
	resumeDelayReset = 30 * time.Minute
)

// spaceState tracks a worker's lack of disk space. The worker's mutex guards it.
type spaceState struct {
	blocked     error // the error that a write is waiting out; nil if none
	since       time.Time
	refusal     error // the error with which epochs are refused; nil if they are accepted
	resumeDelay time.Duration
	ended       time.Time // end of the last refusal
	quit        chan struct{}
	quitting    sync.Once
}

// StopWaitingForSpace makes a write that finds no disk space fail the store. The write stays in the journal.
func (s *Store) StopWaitingForSpace() { s.w.space.quitting.Do(func() { close(s.w.space.quit) }) }

// SpaceError returns why an accepted epoch can't reach the disks, or why epochs are refused. It returns nil if there is
// enough space.
func (s *Store) SpaceError() error {
	s.w.mu.Lock()
	defer s.w.mu.Unlock()
	if s.w.space.blocked != nil {
		return s.w.space.blocked
	}
	return s.w.space.refusal
}

// Refuses returns why a primary should not connect now, or nil if it may.
func (s *Store) Refuses() error {
	s.w.mu.Lock()
	defer s.w.mu.Unlock()
	return s.w.space.refusal
}

// retryWhileFull calls fn until it no longer fails for lack of space.
func (w *worker) retryWhileFull(fn func() error) error {
	for {
		err := fn()
		if !blockfile.IsNoSpace(err) {
			w.spaceAvailable()
			return err
		}
		if err := w.awaitSpace(err); err != nil {
			return err
		}
	}
}

// awaitSpace waits until the next retry. It returns an error if there will be none, because the store is closing or has
// failed.
func (w *worker) awaitSpace(why error) error {
	w.mu.Lock()
	r := &w.space
	if r.blocked == nil {
		r.since = time.Now()
	}
	r.blocked = why
	w.unthrottled.Broadcast()
	w.mu.Unlock()
	if w.reserveWaits.Load() || time.Since(r.since) >= diskFullTimeout {
		w.refuseIfBlocked()
	}
	select {
	case <-time.After(spaceRetryInterval):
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
func (w *worker) refuseIfBlocked() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if r := &w.space; r.blocked != nil && r.refusal == nil {
		w.refuse(fmt.Errorf("%w: %w", ErrNoSpace, r.blocked))
	}
}

// refuse makes the store refuse epochs with an error, or accept them again if that is nil. The caller holds w.mu.
func (w *worker) refuse(why error) {
	w.space.refusal = why
	w.reserveWaits.Store(false) // a waiting Reserve returns
	w.unthrottled.Broadcast()
	if w.j != nil {
		w.j.Refuse(why)
	}
}

// spaceAvailable records that no write is waiting for space any more.
func (w *worker) spaceAvailable() {
	w.mu.Lock()
	defer w.mu.Unlock()
	r := &w.space
	if r.blocked == nil {
		return
	}
	r.blocked = nil
	if r.refusal == nil {
		return
	}
	if time.Since(r.ended) > resumeDelayReset {
		r.resumeDelay = 0
	}
	r.resumeDelay = min(max(2*r.resumeDelay, minResumeDelay), maxResumeDelay)
	time.AfterFunc(r.resumeDelay, func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		if r.blocked == nil {
			r.ended = time.Now()
			w.refuse(nil)
		}
	})
}
