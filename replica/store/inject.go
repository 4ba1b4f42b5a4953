package store

import (
	"fmt"
	"io"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/cluster/ipc"
)

// faultBlock is the unit in which a write makes an unreadable range readable again.
const faultBlock = 4096

// fault is a disk failure that an operator has injected.
type fault struct {
	ipc.DiskFault
	ended chan struct{}
	end   sync.Once

	mu   sync.Mutex
	good map[int64]bool // blocks that have been written since the fault began
}

// Inject starts a fault, and ends any earlier one.
func (d *Disk) Inject(f ipc.DiskFault) error {
	if err := f.Check(d.Size()); err != nil {
		return fmt.Errorf("have disk %s fail: %w", d.Name(), err)
	}
	if f.Bytes == 0 {
		f.Bytes = d.Size() - f.Offset
	}
	now := &fault{DiskFault: f, ended: make(chan struct{}), good: make(map[int64]bool)}
	if before := d.fault.Swap(now); before != nil {
		before.stop()
	}
	time.AfterFunc(f.For(), func() {
		d.fault.CompareAndSwap(now, nil)
		now.stop()
	})
	return nil
}

func (f *fault) stop() { f.end.Do(func() { close(f.ended) }) }

// injected returns the error that an injected fault causes for an operation, or nil if the operation should proceed.
func (d *Disk) injected(op string, off, n int64) error {
	f := d.fault.Load()
	if f == nil {
		return nil
	}
	errno := unix.EIO
	switch f.Kind {
	case ipc.DiskHangs:
		<-f.ended
		return nil
	case ipc.DiskUnreadable:
		if !f.hits(op == "write", off, n) {
			return nil
		}
	case ipc.DiskFull:
		if op != "write" {
			return nil
		}
		errno = unix.ENOSPC
	case ipc.DiskUnwritable:
		if op == "read" {
			return nil
		}
	}
	return fmt.Errorf("%s %s: %w (injected by an operator)", op, d.Name(), errno)
}

// hits reports whether a read touches a bad block. A write makes its blocks good.
func (f *fault) hits(write bool, off, n int64) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	for b := max(off, f.Offset) / faultBlock; b*faultBlock < min(off+n, f.Offset+f.Bytes); b++ {
		if write {
			f.good[b] = true
		} else if !f.good[b] {
			return true
		}
	}
	return false
}

// ReadAt implements io.ReaderAt.
func (d *Disk) ReadAt(b []byte, off int64) (int, error) {
	if err := d.injected("read", off, int64(len(b))); err != nil {
		return 0, err
	}
	return d.direct.readAt(d.file, b, off)
}

// Medium reads what the disk holds, regardless of injected faults.
func (d *Disk) Medium() io.ReaderAt { return struct{ io.ReaderAt }{d.file} }
