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

	"github.com/pollux-ha/pollux/cluster/ipc/forkwire"
)

// copiers is the maximum number of CPUs that copy memory. More would only wait for memory bandwidth.
const copiers = 8

// Copy is a copy of a running guest's memory. There is no notification before a vCPU overwrites a page, so the guest
// must pause for an exact copy. Most of that pause would be spent on allocating host pages. A Refresh while the guest
// still runs leaves only the comparison.
type Copy struct {
	source *io.SectionReader
	mem    []byte // pages that were never written use no memory
}

// NewCopy returns a zeroed Copy. The caller must Close it.
func NewCopy(source *io.SectionReader) (*Copy, error) {
	mem, err := unix.Mmap(-1, 0, int(source.Size()), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS|unix.MAP_NORESERVE)
	if err != nil {
		return nil, fmt.Errorf("allocate a copy of the guest's memory: %w", err)
	}
	_ = unix.Madvise(mem, unix.MADV_NOHUGEPAGE) // a kernel that refuses has no huge pages
	return &Copy{source, mem}, nil
}

// Refresh copies the pages that differ. check is called periodically, from several goroutines, and its error ends the
// work.
func (c *Copy) Refresh(check func() error) error {
	var next atomic.Int64
	var all sync.WaitGroup
	errs := make([]error, min(runtime.GOMAXPROCS(0), copiers))
	for i := range errs {
		all.Go(func() {
			buf := make([]byte, forkwire.MaxReadBytes)
			for errs[i] == nil {
				off := next.Add(forkwire.MaxReadBytes) - forkwire.MaxReadBytes
				if off >= c.source.Size() {
					return
				}
				errs[i] = cmp.Or(check(), c.refresh(buf[:min(forkwire.MaxReadBytes, c.source.Size()-off)], off))
			}
			next.Store(c.source.Size()) // stops the other goroutines
		})
	}
	all.Wait()
	return cmp.Or(errs...)
}

func (c *Copy) refresh(buf []byte, off int64) error {
	if _, err := c.source.ReadAt(buf, off); err != nil {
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
	return io.NewSectionReader(bytes.NewReader(c.mem), 0, c.source.Size())
}

// Close frees the memory. It must not be read afterwards.
func (c *Copy) Close() error { return unix.Munmap(c.mem) }
