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

// claim opens a block device exclusively. While it is open, the host can neither mount it nor add it to an array or a
// volume group, even if the guest's data looks like one.
func claim(ctx context.Context, d *blockdev.Device) (f *os.File, err error) {
	err = retryWhileBusy(ctx, func() (err error) {
		f, err = os.OpenFile(d.Path, os.O_RDWR|unix.O_EXCL, 0)
		if errors.Is(err, unix.EBUSY) {
			return cmp.Or(d.CheckUnused(), err) // a user that Free reports will not go away by itself
		}
		return err
	}, unix.EBUSY)
	if errors.Is(err, unix.EBUSY) {
		return nil, fmt.Errorf("%w: another process has opened the device exclusively, and must exit first (`fuser -v %s` names it)", ErrBusy, textfmt.Shell(d.Node()))
	}
	return f, err
}

// page is the unit of the page cache. If a device zeroes part of a page, the kernel drops concurrent writes to the
// rest.
const page = 4096

// zeroDevice zeroes a range of a block device, as blockfile.Zero does for a file. If that would need zeros to be
// written, it is left to the caller, which knows what is zero already.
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
		// The kernel has only now found that the device can't, and has dropped the dirty pages: the range may hold
		// older data.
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
