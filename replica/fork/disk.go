package fork

import (
	"errors"
	"fmt"

	"github.com/pollux-ha/pollux/cluster/ipc/forkwire"
)

// ErrFull ends a fork that has written too much.
var ErrFull = errors.New("the fork's disk writes exceed its buffer: raise --room")

// Disk is a disk of a fork: the replica's as of the snapshot, under an overlay with the fork's own writes. It is a
// vmm.BlockFile. A failed access ends the fork.
type Disk struct {
	f       *Fork
	volume  int
	overlay *layer

	allocation *allocation // the last answer, cached for Extent
	asked      int64       // the segment that was requested
}

// Disks creates the fork's disks, in the guest's order. It is called once.
func (f *Fork) Disks() ([]*Disk, error) {
	var all []*Disk
	for volume := forkwire.FirstDisk; volume < len(f.Sizes); volume++ {
		overlay, err := newLayer()
		if err != nil {
			return nil, err
		}
		all = append(all, &Disk{f: f, volume: volume, overlay: overlay})
	}
	return all, nil
}

// Size returns the disk's size in bytes.
func (d *Disk) Size() int64 { return d.f.Sizes[d.volume] }

// Sync does nothing: no write outlives the fork.
func (d *Disk) Sync() error { return nil }

// ReadAt implements io.ReaderAt.
func (d *Disk) ReadAt(p []byte, off int64) (int, error) { return d.access(d.read, p, off) }

// WriteAt implements io.WriterAt.
func (d *Disk) WriteAt(p []byte, off int64) (int, error) { return d.access(d.write, p, off) }

func (d *Disk) access(do func([]byte, int64) error, p []byte, off int64) (int, error) {
	d.f.diskMu.Lock()
	defer d.f.diskMu.Unlock()
	if off < 0 || off > d.Size()-int64(len(p)) {
		d.f.end(fmt.Errorf("%d bytes at %d are not on disk %d of the fork", len(p), off, d.volume-forkwire.FirstDisk))
	} else if err := do(p, off); err != nil {
		d.f.end(err)
	}
	if err := d.f.Err(); err != nil {
		return 0, err
	}
	return len(p), nil
}

func (d *Disk) read(p []byte, off int64) error {
	if err := d.f.read(d.volume, p, off); err != nil {
		return err
	}
	return d.overlay.overlay(p, off)
}

func (d *Disk) write(p []byte, off int64) error {
	from, to := units(off, int64(len(p)), d.Size())
	for at := from; at < to; at += unit {
		if !d.overlay.has(at) {
			d.f.bufferLeft -= unit
		}
	}
	if d.f.bufferLeft < 0 {
		return ErrFull
	}
	if to-from == int64(len(p)) {
		return d.overlay.put(p, from)
	}
	whole := make([]byte, to-from)
	if err := d.read(whole, from); err != nil {
		return err
	}
	copy(whole[off-from:], p)
	return d.overlay.put(whole, from)
}
