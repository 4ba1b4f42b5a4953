package store

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"

	"github.com/pollux-ha/pollux/replica/diskstate"
	"github.com/pollux-ha/pollux/storage/volume"
)

// A disk that is hot-plugged into a running guest is attached first, and accepts writes from then on. Nothing else sees
// it until SetCount includes it, because the other host may never get its copy.

// all returns the open disks, including those that are only attached.
func (s *Store) all() []*Disk {
	if list := s.open.Load(); list != nil {
		return *list
	}
	return nil
}

// Disks returns the guest's open disks.
func (s *Store) Disks() []*Disk {
	all := s.all()
	return all[:min(len(all), int(s.count.Load()))]
}

// SetCount sets how many of the open disks belong to the guest. It does not block.
func (s *Store) SetCount(disks int) { s.count.Store(int32(disks)) }

// Attach adds an empty file as a disk, and takes ownership of it. The file's name must be the one by which its marker is
// found. Both copies of such a disk are equal from the start, so it gets the marker of the other disks. A linked disk
// comes with the files from volume.OpenGeneration.
func (s *Store) Attach(f *os.File, size int64, plug uint32, generation ...*os.File) (*Disk, error) {
	s.changing.Lock()
	defer s.changing.Unlock()
	d := &Disk{file: f, changes: s.record, number: len(s.all()), gate: &s.gate}
	d.size.Store(size)
	ctx, cancel := context.WithCancel(context.Background())
	cancel() // don't wait for the lock: its holder is not about to exit
	err := s.watch.Do(func() (err error) {
		if d.generation.file, err = volume.NewGeneration(generation); err != nil {
			return err
		}
		return d.prepare(ctx)
	})
	switch {
	case err != nil:
	case s.w.j == nil:
		err = errors.New("the guest has no journal for it")
	case d.device != nil || d.NextData(0) < size:
		err = fmt.Errorf("%s is not an empty file", d.Name())
	default:
		if err = s.watch.Do(d.generation.file.Accept); err == nil { // an empty file is right in any generation
			err = s.onWorker(func() error { return s.attach(d, plug) })
		}
	}
	if err != nil {
		return nil, errors.Join(err, d.Close())
	}
	return d, nil
}

func (s *Store) attach(d *Disk, plug uint32) error {
	m := diskstate.Worst(s.writableMarkers())
	m.Plug, m.Device = plug, ""
	if m.State != diskstate.None {
		if err := diskstate.Write(d.Name(), m); err != nil {
			return err
		}
	}
	list := append(slices.Clip(s.all()), d)
	if err := s.resizeRecord(list, sizesOf(list)); err != nil {
		return err
	}
	s.marks, s.w.disks = append(s.marks, m), append(s.w.disks, s.watch.File(d))
	s.open.Store(&list)
	return nil
}

// Detach flushes and closes the last disk, which no machine may use any more. Its file and its marker remain.
func (s *Store) Detach() error {
	s.changing.Lock()
	defer s.changing.Unlock()
	return s.onWorker(func() error {
		n := len(s.all()) - 1
		if p := &s.w.previous; p.log.Active() && p.log.Size(n) > 0 {
			if err := p.giveUpOn(errors.New("one of its disks was removed")); err != nil {
				s.w.fail(err)
				return err
			}
		}
		list, d := s.all()[:n], s.all()[n]
		s.marks, s.w.disks = s.marks[:n], s.w.disks[:n]
		s.open.Store(&list)
		return errors.Join(d.Sync(), s.resizeRecord(list, sizesOf(list)), d.Close())
	})
}

// onWorker runs fn after everything that was committed before. Its error does not fail the store, because the other
// disks are unaffected.
func (s *Store) onWorker(fn func() error) error {
	result := make(chan error, 1)
	if err := s.w.do(func() error { result <- s.watch.Do(fn); return nil }); err != nil {
		return err
	}
	return <-result
}
