package store

import (
	"errors"
	"fmt"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/storage/blockfile"
)

// ErrTaken says that a copy ahead may not write to the disks, because somebody else has them.
var ErrTaken = errors.New("this host's copy of the disks is used for something else now")

// Ahead writes the disks of a guest that another host protects. They are marked inconsistent, and stay so: only a synchronization makes them whole.
// Once a synchronization, a start or a newer Ahead has begun, it changes nothing any more: the worker asks that before each of its jobs.
type Ahead struct{ s *Store }

// BeginAhead is BeginResync for a copy ahead.
func (s *Store) BeginAhead(term raftstate.Term) (*Ahead, error) {
	a := &Ahead{s}
	s.ahead.Store(a)
	return a, a.do(func() error { return s.overwrite(term) })
}

// do runs fn on the worker while the disks are this copy's. Lack of room is no failure of the store, and is not waited for: other guests need the room.
func (a *Ahead) do(fn func() error) error {
	refusal := make(chan error, 1)
	err := a.s.w.do(func() error {
		if a.s.taken.Load() || a.s.ahead.Load() != a {
			refusal <- ErrTaken
			return nil
		}
		err := fn()
		if errors.Is(err, ErrNoRoom) {
			refusal <- err
			return nil
		}
		refusal <- nil
		return err
	})
	if err != nil {
		return err
	}
	return <-refusal
}

// Write overwrites a range. The error is ErrNoRoom if the file system is full.
func (a *Ahead) Write(write checkpoint.DiskWrite) error {
	writes, w := []checkpoint.DiskWrite{write}, a.s.w
	if err := a.s.check(writes); err != nil {
		return err
	}
	return a.do(func() error {
		if err := w.previous.save(writes); err != nil {
			return err
		}
		n, err := applyWrites(w.disks, writes, func() error { return nil })
		switch w.applied += n; {
		case blockfile.NoRoom(err):
			return fmt.Errorf("%w: %w", ErrNoRoom, err)
		case err == nil && w.applied >= 8*syncBytes:
			return w.syncDisks()
		case err == nil:
			return w.writeBack(writes)
		}
		return err
	})
}

// TakeBase makes what was written durable, and begins the record of changes anew with the base of the primary's note.
func (a *Ahead) TakeBase(id checkpoint.BaseID) error {
	err := a.do(func() error { return a.s.Scope(nil).takeBase(id, nil) })
	if base, why := a.s.record.Base(); err == nil && base != id {
		return fmt.Errorf("this host can't keep a record of written disk regions: %s", why)
	}
	return err
}
