package fork

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"runtime"
	"sync"
	"sync/atomic"

	"golang.org/x/sys/unix"
)

// copiers is how many processors go through a memory at most. More would only wait for it.
const copiers = 8

// Copy is a copy of the memory of a guest that runs. Nobody is told before its processors overwrite a page, so it has to stand still for an exact one.
// Most of that time would go into getting pages from the host: a Refresh while the guest still runs leaves only the comparison.
type Copy struct {
	of  *io.SectionReader
	mem []byte // pages that were never written take no room
}

// NewCopy makes one that is all zero. Close has to follow.
func NewCopy(of *io.SectionReader) (*Copy, error) {
	mem, err := unix.Mmap(-1, 0, int(of.Size()), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS|unix.MAP_NORESERVE)
	if err != nil {
		return nil, fmt.Errorf("allocate a copy of the guest's memory: %w", err)
	}
	_ = unix.Madvise(mem, unix.MADV_NOHUGEPAGE) // a kernel that refuses has none
	return &Copy{of, mem}, nil
}

// Refresh copies the pages that differ. goOn is asked now and then, by several goroutines, and its error ends the work.
func (c *Copy) Refresh(goOn func() error) error {
	var next atomic.Int64
	var all sync.WaitGroup
	errs := make([]error, min(runtime.GOMAXPROCS(0), copiers))
	for i := range errs {
		all.Go(func() {
			buf := make([]byte, piece)
			for errs[i] == nil {
				off := next.Add(piece) - piece
				if off >= c.of.Size() {
					return
				}
				errs[i] = cmp.Or(goOn(), c.refresh(buf[:min(piece, c.of.Size()-off)], off))
			}
			next.Store(c.of.Size()) // which ends the others
		})
	}
	all.Wait()
	return cmp.Or(errs...)
}

func (c *Copy) refresh(buf []byte, off int64) error {
	if _, err := c.of.ReadAt(buf, off); err != nil {
		return fmt.Errorf("copy the guest's memory: %w", err)
	}
	for at := 0; at < len(buf); at += unit {
		if now, was := buf[at:][:unit], c.mem[off:][at:][:unit]; !bytes.Equal(now, was) {
			copy(was, now)
		}
	}
	return nil
}

// Reader reads the copy, for NewOrigin.
func (c *Copy) Reader() *io.SectionReader {
	return io.NewSectionReader(bytes.NewReader(c.mem), 0, c.of.Size())
}

// Close gives the memory back. Nobody may read it any more.
func (c *Copy) Close() error { return unix.Munmap(c.mem) }
