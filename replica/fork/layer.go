package fork

import (
	"fmt"
	"os"
	"sync"
	"sync/atomic"

	"golang.org/x/sys/unix"
)

// unit is the granularity of saved content, in bytes: a memory page, and the block size that guests write.
const unit = 4096

// layer holds replacement content for some units of a volume. One goroutine may call put while others read, and neither
// blocks.
type layer struct {
	file  *os.File // a sparse memfd, with each unit at its offset in the volume
	words sync.Map // by unit/64, an *atomic.Uint64 with a bit for each unit that is present
}

func newLayer() (*layer, error) {
	fd, err := unix.MemfdCreate("pollux-fork", unix.MFD_CLOEXEC)
	if err != nil {
		return nil, fmt.Errorf("create a memfd for a fork: %w", err)
	}
	return &layer{file: os.NewFile(uintptr(fd), "memory of a fork")}, nil
}

// has reports whether the unit at an offset is present.
func (l *layer) has(off int64) bool {
	word, ok := l.words.Load(off / unit / 64)
	return ok && word.(*atomic.Uint64).Load()&(1<<(off/unit%64)) != 0
}

// put stores whole units. The last one of a volume may be shorter.
func (l *layer) put(p []byte, off int64) error {
	if _, err := l.file.WriteAt(p, off); err != nil {
		return err
	}
	for at := off; at < off+int64(len(p)); at += unit {
		word, ok := l.words.Load(at / unit / 64)
		if !ok {
			word = new(atomic.Uint64)
			l.words.Store(at/unit/64, word)
		}
		word.(*atomic.Uint64).Or(1 << (at / unit % 64))
	}
	return nil
}

// overlay copies the units that are present over p, which was read from the volume at off.
func (l *layer) overlay(p []byte, off int64) error {
	for len(p) > 0 {
		n := min(unit-off%unit, int64(len(p)))
		if l.has(off) {
			if _, err := l.file.ReadAt(p[:n], off); err != nil {
				return err
			}
		}
		p, off = p[n:], off+n
	}
	return nil
}

// units widens a range to whole units, within a volume of that size.
func units(off, n, size int64) (from, to int64) {
	return off &^ (unit - 1), min((off+n+unit-1)&^(unit-1), size)
}
