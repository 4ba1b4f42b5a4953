package store

import (
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/pollux-ha/pollux/storage/blockfile"
)

// ErrNoRoom says that a replica takes no more epochs, because its disks can't grow. The primary goes on alone.
var ErrNoRoom = errors.New("the guest's disk copy is out of disk space")

const (
	// roomEvery is how often a write that found no room is tried again.
	roomEvery = 500 * time.Millisecond
	// diskFullTimeout is how long a replica waits for room before it takes no more epochs. Until then the journal takes them, as long
	// as it can; a takeover would have to wait for the disks.
	diskFullTimeout = 5 * time.Second
	// A replica that has run out of room accepts streams again roomAgainMin after there is room. That time doubles, up
	// to roomAgainMax, each time that it runs out again within roomSteady, because filling it costs both hosts time.
	roomAgainMin = time.Second
	roomAgainMax = 10 * time.Minute
	roomSteady   = 30 * time.Minute
)

// room is what a worker knows of the room on its disks. The worker's mutex guards it.
type room struct {
	short    error // a write waits because of it; nil: none does
	since    time.Time
	refusal  error // epochs are refused with it; nil: they are taken
	pause    time.Duration
	ended    time.Time // end of the last refusal
	quit     chan struct{}
	quitting sync.Once
}

// StopWaitingForSpace makes a write that finds no disk space fail the store. The write stays in the journal.
func (s *Store) StopWaitingForSpace() { s.w.room.quitting.Do(func() { close(s.w.room.quit) }) }

// Short says why the store takes no epochs, or why one that it has taken can't reach the disks; nil: nothing waits for room.
func (s *Store) Short() error {
	s.w.mu.Lock()
	defer s.w.mu.Unlock()
	if s.w.room.short != nil {
		return s.w.room.short
	}
	return s.w.room.refusal
}

// Refuses says why a primary should not call now; nil: it may.
func (s *Store) Refuses() error {
	s.w.mu.Lock()
	defer s.w.mu.Unlock()
	return s.w.room.refusal
}

// withRoom calls fn again and again while it fails for lack of room.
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

// awaitRoom waits until the next try. It returns an error if there is none, because the store is being closed or has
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

// collect takes all that is in the queue, and makes durable what may be: whoever commits epochs never waits for room.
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

// refuseWhereShort refuses further epochs if one that was taken waits for room.
func (w *worker) refuseWhereShort() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if r := &w.room; r.short != nil && r.refusal == nil {
		w.refuse(fmt.Errorf("%w: %w", ErrNoRoom, r.short))
	}
}

// refuse makes the store refuse epochs for a reason; nil ends that. w.mu is held.
func (w *worker) refuse(why error) {
	w.room.refusal = why
	w.hungry.Store(false) // whoever waits in Reserve returns
	w.less.Broadcast()
	if w.j != nil {
		w.j.Refuse(why)
	}
}

// hasRoom notes that nothing waits for room any more.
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
