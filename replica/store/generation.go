package store

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"github.com/pollux-ha/pollux/replica/diskstate"
	"github.com/pollux-ha/pollux/storage/cbt"
	"github.com/pollux-ha/pollux/storage/durable"
	"github.com/pollux-ha/pollux/storage/volume"
)

// The generation of a linked disk file advances with every mark and base, when the disk is closed, and regularly while
// it is written to. It is checked before each advance, at the same interval while the disk is idle, before a promotion
// and at the end of a backup. A rollback of its storage therefore goes unnoticed only if it returns to the last
// interval.
const (
	// The interval is generationCostRatio times as long as the last advance took, within these limits.
	minGenerationInterval, maxGenerationInterval = time.Second, 10 * time.Second
	generationCostRatio                          = 100
)

// generation is a disk's volume.Generation. Its zero value does nothing.
type generation struct {
	file *volume.Generation
	// dirty means that the disk has been written to or flushed since the last advance began.
	dirty atomic.Bool
}

func (g *generation) touch() {
	if !g.dirty.Load() { // much cheaper than a store
		g.dirty.Store(true)
	}
}

// advance is retried by watchGenerations after an error.
func (g *generation) advance() error {
	if g.file == nil {
		return nil
	}
	g.dirty.Store(false)
	err := g.file.Advance(time.Time{})
	if err != nil {
		g.touch()
	}
	return err
}

// failIfChanged fails the store and returns err if that is a volume.ErrChangedInUse. It ignores other errors of a
// generation: they prove nothing about the disk, and must not prevent a failover.
func (s *Store) failIfChanged(err error) error {
	if !errors.Is(err, volume.ErrChangedInUse) {
		return nil
	}
	s.w.fail(err)
	return err
}

// checkGenerations fails the store and returns an error if a disk was rolled back while it was open.
func (s *Store) checkGenerations() (err error) {
	for _, d := range s.all() {
		err = errors.Join(err, d.generation.file.Check())
	}
	return s.failIfChanged(err)
}

// openGenerations runs before anything uses the records about the disks. It returns the disks that don't show their
// recorded generation, and marks these as replaced.
func (s *Store) openGenerations() (replaced []*Disk, err error) {
	var own []string // the guest's writable disks, without the firmware's
	mixed := false
	for _, d := range s.all() {
		if d.ReadOnly {
			continue
		}
		switch err := volume.Verify(d.Name()); {
		case errors.Is(err, volume.ErrMismatch):
			replaced, mixed = append(replaced, d), mixed || errors.Is(err, volume.ErrChangedInUse)
		case err != nil:
			return nil, err
		}
		if !d.preallocated {
			own = append(own, d.Name())
		}
	}
	for i, d := range s.all() {
		if slices.Contains(replaced, d) {
			if err := replace(d, &s.marks[i], mixed || !volume.Together(own)); err != nil {
				return nil, err
			}
		}
		files, err := volume.OpenGeneration(d.Name())
		if err == nil {
			d.generation.file, err = volume.NewGeneration(files)
		}
		if err != nil {
			return nil, err
		}
	}
	return replaced, nil
}

// replace durably invalidates a marker that describes another file. mixed is true if the guest's data is from different
// points in time.
func replace(d *Disk, m *diskstate.Marker, mixed bool) error {
	if m.State == diskstate.None {
		return nil
	}
	if m.Replaced, m.Undo = true, 0; mixed {
		m.State = diskstate.Inconsistent
	} else if m.State == diskstate.Current {
		m.State = diskstate.Outdated
	}
	return diskstate.Write(d.Name(), *m)
}

// dropTracking deletes the block checksums of replaced disks.
func dropTracking(replaced []*Disk) (err error) {
	for _, d := range replaced {
		err = errors.Join(err, os.RemoveAll(d.Name()+cbt.Suffix), durable.SyncDir(filepath.Dir(d.Name())))
	}
	return err
}

// restamp accepts replaced files as this host's copy. It comes last in Open: until then, a crash leaves the mismatch to
// be found again.
func restamp(replaced []*Disk) error {
	for _, d := range replaced {
		if err := d.generation.file.Reset(d.Name()); err != nil {
			return err
		}
	}
	return nil
}

// advanceGenerations precedes a new base, which must not be committed after an error.
func (s *Store) advanceGenerations() (err error) {
	for _, d := range s.all() {
		err = errors.Join(err, d.generation.advance())
	}
	_ = s.failIfChanged(err)
	return err
}

// watchGenerations runs until the worker stops. It is not under the Watch, which would end a solo guest whose disk is slow.
func (s *Store) watchGenerations() {
	for t := time.NewTimer(minGenerationInterval); ; {
		select {
		case <-s.w.stopped:
			return
		case <-t.C:
		}
		began := time.Now()
		for _, d := range s.all() {
			step := d.generation.file.Check
			if d.generation.dirty.Load() {
				step = d.generation.advance
			}
			if s.failIfChanged(step()) != nil {
				return
			}
		}
		t.Reset(min(max(generationCostRatio*time.Since(began), minGenerationInterval), maxGenerationInterval))
	}
}

// closeGenerations begins the generation that disks keep until they are opened again. After an error the last one stays
// valid.
func (s *Store) closeGenerations() {
	for _, d := range s.all() {
		if d.generation.file == nil || d.file.Sync() != nil { // unlike Disk.Sync, this includes the file's times
			continue
		}
		if info, err := d.file.Stat(); err == nil {
			_ = d.generation.file.Advance(info.ModTime())
		}
	}
}
