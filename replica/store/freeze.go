package store

import (
	"io"
	"sync"

	"github.com/pollux-ha/pollux/checkpoint"
)

// Freeze has keep called before each write of the epochs that are committed from now on, until it returns false or the next Freeze comes. When wait
// returns, the disks hold all that was committed before. What a machine of this host writes is not told.
func (s *Store) Freeze(keep func(disk int, offset, n int64) bool) (wait func() error) {
	return s.w.read(func() { s.w.keep = keep })
}

// FreezeNow is Freeze for the disks of a machine that stands still on this host. keep is called for one write at a time. A write that has begun may land
// without it: its request is in flight in the machine's state, and is issued again by whoever goes on from that.
func (s *Store) FreezeNow(keep func(disk int, offset, n int64) bool) {
	var turn sync.Mutex
	inTurn := func(disk int, offset, n int64) bool {
		turn.Lock()
		defer turn.Unlock()
		return keep(disk, offset, n)
	}
	s.gate.keep.Store(&inTurn)
}

// Frozen keeps the disks as of a moment that it chooses, while they are written to.
type Frozen interface {
	// Freeze returns when the moment has come. All writes before it have ended, or are repeated by whoever uses the copy.
	Freeze() error
	ReadDisk(disk int, p []byte, offset int64) error
	// Thaw says that nothing more is read. The targets are made durable after it.
	Thaw() error
}

// Readers read the disks as they are at each moment, as far as they reach now.
func (s *Store) Readers() (all []*io.SectionReader) {
	for _, d := range s.Disks() {
		all = append(all, io.NewSectionReader(s.watch.File(d), 0, d.Size()))
	}
	return all
}

// tellKeeper comes before writes are applied.
func (w *worker) tellKeeper(writes []checkpoint.DiskWrite) {
	for i := range writes {
		if d := openDisk(w.disks, int(writes[i].Disk)); d != nil {
			w.preserve(d.backup.Load(), &writes[i])
		}
	}
	for i := 0; w.keep != nil && i < len(writes); i++ {
		if !w.keep(int(writes[i].Disk), writes[i].Offset, writes[i].Len()) {
			w.keep = nil
		}
	}
}

// openDisk returns the Disk behind one of the worker's files, or nil.
func openDisk(disks []file, number int) (d *Disk) {
	if number < len(disks) {
		watched, _ := disks[number].(Watched)
		d, _ = watched.file.(*Disk)
	}
	return d
}
