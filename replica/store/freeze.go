package store

import (
	"io"

	"github.com/pollux-ha/pollux/checkpoint"
)

// Freeze has keep called before each write of the epochs that are committed from now on, until it returns false or the next Freeze comes. When wait
// returns, the disks hold all that was committed before. What a machine of this host writes is not told.
func (s *Store) Freeze(keep func(disk int, offset, n int64) bool) (wait func() error) {
	return s.w.submit(func() error {
		s.w.keep = keep
		return nil
	})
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
	for i := 0; w.keep != nil && i < len(writes); i++ {
		if !w.keep(int(writes[i].Disk), writes[i].Offset, writes[i].Len()) {
			w.keep = nil
		}
	}
}
