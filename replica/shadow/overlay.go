package shadow

import (
	"bytes"
	"fmt"
	"io"
	"sync"
	"sync/atomic"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/vmm"
	"github.com/pollux-ha/pollux/vmm/diskio"
)

// Overlay sits between a machine and its disks. During a run it buffers the run's writes; otherwise it passes all I/O
// through. The zero value is ready to use.
type Overlay struct{ current atomic.Pointer[layer] }

// layer holds the disk writes of one run.
type layer struct {
	limit  int
	onFull func() // called for each write over the limit; must not block

	// lagging has a bit for each disk that may lack part of the common state until applied is closed. Closing done,
	// when the run ends, aborts the wait.
	lagging uint64
	applied <-chan struct{}
	done    <-chan struct{}

	mu     sync.RWMutex
	writes []checkpoint.DiskWrite // oldest first
	bytes  int
}

// writeCost is the overhead in bytes charged for each write. It bounds the number of writes, which every read scans.
const writeCost = 2048

func (l *layer) add(w checkpoint.DiskWrite) {
	l.mu.Lock()
	l.writes, l.bytes = append(l.writes, w), l.bytes+len(w.Data)+writeCost
	onFull := l.bytes > l.limit
	l.mu.Unlock()
	if onFull {
		l.onFull()
	}
}

// await waits until a disk holds the common state.
func (l *layer) await(disk uint8) error {
	if l.lagging&(1<<disk) == 0 {
		return nil
	}
	select {
	case <-l.applied:
		return nil
	case <-l.done:
		return fmt.Errorf("wait for disk %d: %w", disk, vmm.ErrStopped)
	}
}

// overlay applies the buffered writes to p, which was read from the disk at off.
func (l *layer) overlay(disk uint8, p []byte, off int64) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	for i := range l.writes {
		w := &l.writes[i]
		from, to := max(off, w.Offset), min(off+int64(len(p)), w.Offset+w.Len())
		switch {
		case w.Disk != disk || from >= to:
		case w.Zeros > 0:
			clear(p[from-off : to-off])
		default:
			copy(p[from-off:to-off], w.Data[from-w.Offset:])
		}
	}
}

// Storage is a local disk.
type Storage interface {
	vmm.BlockFile
	diskio.Zeroer
	diskio.Sparse
}

// Disk is a Storage behind an Overlay.
type Disk struct {
	Storage
	o     *Overlay
	index uint8
}

// Disk wraps local for use by the machine. index is the disk's number, as in checkpoint.DiskWrite.
func (o *Overlay) Disk(index int, local Storage) *Disk { return &Disk{local, o, uint8(index)} }

// ReadAt implements io.ReaderAt.
func (d *Disk) ReadAt(p []byte, off int64) (int, error) {
	l := d.o.current.Load()
	if l == nil {
		return d.Storage.ReadAt(p, off)
	}
	if err := l.await(d.index); err != nil {
		return 0, err
	}
	n, err := d.Storage.ReadAt(p, off)
	l.overlay(d.index, p[:n], off)
	return n, err
}

// WriteAt implements io.WriterAt.
func (d *Disk) WriteAt(p []byte, off int64) (int, error) {
	l := d.o.current.Load()
	if l == nil {
		return d.Storage.WriteAt(p, off)
	}
	if err := d.buffer(l, checkpoint.DiskWrite{Offset: off, Data: bytes.Clone(p)}); err != nil {
		return 0, err
	}
	return len(p), nil
}

// Zero implements diskio.Zeroer.
func (d *Disk) Zero(off, n int64, unmap bool) error {
	l := d.o.current.Load()
	if l == nil {
		return d.Storage.Zero(off, n, unmap)
	}
	return d.buffer(l, checkpoint.DiskWrite{Offset: off, Zeros: n, Unmap: unmap})
}

func (d *Disk) buffer(l *layer, w checkpoint.DiskWrite) error {
	if w.Offset < 0 || w.Len() > d.Size()-w.Offset {
		return io.ErrShortWrite
	}
	if w.Disk = d.index; w.Len() > 0 {
		l.add(w)
	}
	return nil
}

// Sync is a no-op during a run. This host releases none of the run's output until a failover has made its writes
// durable.
func (d *Disk) Sync() error {
	if d.o.current.Load() != nil {
		return nil
	}
	return d.Storage.Sync()
}

// NextData implements diskio.Sparse.
func (d *Disk) NextData(off int64) int64 {
	if d.o.current.Load() != nil {
		return off
	}
	return d.Storage.NextData(off)
}

// Expect supports diskio.Expect.
func (d *Disk) Expect(off, n int64) {
	if d.o.current.Load() == nil {
		diskio.Expect(d.Storage, off, n)
	}
}
