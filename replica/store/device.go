package store

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/storage/blockdev"
	"github.com/pollux-ha/pollux/storage/blockfile"
)

// claim opens a block device for this process alone. As long as it is open, the host can neither mount it nor make it a part of an array or a
// volume group, even if the guest's data look like one.
func claim(ctx context.Context, d *blockdev.Device) (f *os.File, err error) {
	err = patiently(ctx, func() (err error) {
		f, err = os.OpenFile(d.Path, os.O_RDWR|unix.O_EXCL, 0)
		if errors.Is(err, unix.EBUSY) {
			return cmp.Or(d.Free(), err) // who is told here does not go away by himself
		}
		return err
	}, unix.EBUSY)
	if errors.Is(err, unix.EBUSY) {
		return nil, fmt.Errorf("%w: another process has opened the device exclusively, and must exit first (`fuser -v %s` names it)", ErrBusy, textfmt.Shell(d.Node()))
	}
	return f, err
}

// page is the unit of the page cache. Where a device makes a part of one zero, the kernel drops from it what others write meanwhile.
const page = 4096

// zeroDevice makes a range of a block device zero, as blockfile.Zero does to one of a file. What can't be done without sending zeros is left
// to the caller, who knows what is zero already.
func (d *Disk) zeroDevice(offset, n int64, unmap bool) error {
	if !d.zeroes.Load() {
		return fmt.Errorf("zero %d bytes at %d of %s: %w", n, offset, d.Name(), errors.ErrUnsupported)
	}
	from, to := (offset+page-1)/page*page, (offset+n)/page*page
	if from >= to {
		_, err := blockfile.WriteZeros(d.file, offset, n)
		return err
	}
	err := blockfile.Zero(d.file, from, to-from, unmap)
	if errors.Is(err, errors.ErrUnsupported) {
		// The kernel has found out only now, and has dropped what was not written back yet: the range may hold something older.
		d.zeroes.Store(false)
		_, err = blockfile.WriteZeros(d.file, from, to-from)
	}
	for _, rest := range [][2]int64{{offset, from}, {to, offset + n}} {
		if err == nil {
			_, err = blockfile.WriteZeros(d.file, rest[0], rest[1]-rest[0])
		}
	}
	return err
}
