package store

import (
	"errors"
	"fmt"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/storage/blockfile"
	"github.com/pollux-ha/pollux/storage/space"
)

// ErrClaimed means that a preseed may not write to the disks, because they are in use for something else.
var ErrClaimed = errors.New("this host's copy of the disks is used for something else now")

// Preseed writes the disks of a guest whose replica is still on another host. They are marked inconsistent, and only a
// resync makes them consistent. Once a resync, a start or a newer Preseed has begun, it changes nothing more: the
// worker checks that before each of its jobs.
type Preseed struct {
	s       *Store
	stopped bool // the guest is
}

// BeginPreseed is BeginResync for a preseed.
func (s *Store) BeginPreseed(term raftstate.Term) (*Preseed, error) {
	return s.beginPreseed(&Preseed{s: s}, term)
}

func (s *Store) beginPreseed(a *Preseed, term raftstate.Term) (*Preseed, error) {
	s.preseed.Store(a)
	return a, a.do(func() error { return s.overwrite(term) })
}

// do runs fn on the worker if the disks still belong to this preseed. A lack of disk space neither fails the store nor
// is waited out, because other guests need the space.
func (a *Preseed) do(fn func() error) error {
	refusal := make(chan error, 1)
	err := a.s.w.do(func() error {
		if a.s.claimed.Load() || a.s.preseed.Load() != a {
			refusal <- ErrClaimed
			return nil
		}
		var err error
		if a.stopped {
			err = a.s.ownChange(fn)
		} else {
			err = fn()
		}
		if errors.Is(err, ErrNoSpace) || errors.Is(err, ErrModified) {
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

// checkReserve returns ErrNoSpace if a write would fill a hole with space that is reserved for running guests.
func (d *Disk) checkReserve(w checkpoint.DiskWrite) error {
	if d.device != nil || len(w.Data) == 0 {
		return nil
	}
	b, err := space.OfFile(d.file)
	if end := w.Offset + w.Len(); err == nil && b.Exhausted() != nil && !d.allocated() && blockfile.NextHole(d.file, w.Offset, end) < end {
		return fmt.Errorf("%w: %w", ErrNoSpace, b.Exhausted())
	}
	return nil // if the free space is unknown, the write decides
}

// Write overwrites a range. It returns ErrNoSpace if the file system has only its reserve left.
func (a *Preseed) Write(write checkpoint.DiskWrite) error {
	writes, w := []checkpoint.DiskWrite{write}, a.s.w
	if err := a.s.check(writes); err != nil {
		return err
	}
	return a.do(func() error {
		if err := a.s.all()[write.Disk].checkReserve(write); err != nil {
			return err
		}
		if err := w.previous.save(writes); err != nil {
			return err
		}
		n, err := applyWrites(w.disks, writes, func() error { return nil })
		switch w.applied += n; {
		case blockfile.IsNoSpace(err):
			return fmt.Errorf("%w: %w", ErrNoSpace, err)
		case err == nil && w.applied >= 8*syncBytes:
			return w.syncDisks()
		case err == nil:
			return w.writeBack(writes)
		}
		return err
	})
}

// TakeBase makes the writes durable, and restarts the write-intent bitmap at the base of the primary's change set.
func (a *Preseed) TakeBase(id checkpoint.BaseID) error {
	err := a.do(func() error { return a.s.Scope(nil).takeBase(id, nil) })
	if base, why := a.s.record.Base(); err == nil && base != id {
		return fmt.Errorf("this host can't keep a record of written disk regions: %s", why)
	}
	return err
}
