package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/storage/blockdev"
	"github.com/pollux-ha/pollux/storage/blockfile"
	"github.com/pollux-ha/pollux/tools/v2v/diskimage"
)

const sectorBytes = 512

// rawDisk is a disk in a raw file or on a block device, locked as long as it is open.
type rawDisk struct {
	*os.File
	size int64
	spec raftstate.DiskSpec // the properties that the guest sees
}

// Size returns the size in bytes.
func (d *rawDisk) Size() int64 { return d.size }

// Sync makes what was written durable.
func (d *rawDisk) Sync() error { return blockfile.Sync(d.File) }

// Zero makes a range read as zeros without writing it.
func (d *rawDisk) Zero(offset, n int64, unmap bool) error {
	return blockfile.Zero(d.File, offset, n, unmap)
}

// openDisk opens FILE[,bus=BUS][,readonly][,raw][,serial=TEXT][,queues=N][,logical-block=BYTES][,physical-block=BYTES].
func openDisk(s string) (*rawDisk, error) {
	path, rest, given := strings.Cut(s, ",")
	if path == "" {
		return nil, usagef("--disk %s: expected FILE[,OPTION...]", s)
	}
	d, raw := &rawDisk{}, false
	if given {
		o, err := parseOptions(rest, "bus", "readonly", "serial", "queues", "logical-block", "physical-block", "raw")
		if err == nil {
			d.spec, err = parseDiskOptions(o, 0)
		}
		if err != nil {
			return nil, usagef("--disk %s: %w", s, err)
		}
		_, raw = o["raw"]
	}
	flags, lock := os.O_RDWR, unix.LOCK_EX
	if d.spec.ReadOnly {
		flags, lock = os.O_RDONLY, unix.LOCK_SH
	}
	device, err := blockdev.Find(path)
	if err != nil {
		return nil, fmt.Errorf("disk: %w", err)
	}
	if device != nil && !d.spec.ReadOnly {
		flags |= unix.O_EXCL // fails if the device is mounted or held by another device
	}
	f, err := os.OpenFile(path, flags, 0)
	switch {
	case errors.Is(err, unix.EBUSY):
		return nil, fmt.Errorf("disk: %w", cmp.Or(device.CheckUnused(), err))
	case errors.Is(err, fs.ErrNotExist):
		return nil, fmt.Errorf("disk %s does not exist: create it with \"truncate -s 1G %s\"", path, path)
	case err != nil:
		return nil, fmt.Errorf("disk: %w", err)
	}
	d.File = f
	err = d.check(lock)
	if err == nil && !raw {
		if err = diskimage.CheckRaw(f); errors.Is(err, diskimage.ErrNotRaw) {
			err = fmt.Errorf("%w. If it is a raw disk and the guest wrote that data, use --disk %s,raw", err, path)
		}
	}
	if err != nil {
		f.Close()
		return nil, fmt.Errorf("disk %s: %w", path, err)
	}
	return d, nil
}

func (d *rawDisk) check(lock int) error {
	st, err := d.Stat()
	if err != nil {
		return err
	}
	if m := st.Mode(); !m.IsRegular() && (m&fs.ModeDevice == 0 || m&fs.ModeCharDevice != 0) {
		return errors.New("neither a regular file nor a block device")
	}
	if d.size, err = d.Seek(0, io.SeekEnd); err != nil {
		return fmt.Errorf("get its size: %w", err)
	}
	if d.size < sectorBytes {
		return fmt.Errorf("%d bytes is too small: a disk needs at least one sector of %d", d.size, sectorBytes)
	}
	if d.size%sectorBytes != 0 {
		return fmt.Errorf("%d bytes is not a multiple of %d; is it a raw image? (convert it with `pollux disk import` or qemu-img convert -O raw)", d.size, sectorBytes)
	}
	d.spec.SizeBytes = uint64(d.size)
	if err := d.spec.CheckBlocks(); err != nil {
		return err
	}
	if err := unix.Flock(int(d.Fd()), lock|unix.LOCK_NB); err == unix.EWOULDBLOCK {
		return errors.New("in use by another guest or program, which holds its lock")
	} else if err != nil {
		return fmt.Errorf("lock it: %w", err)
	}
	return nil
}
