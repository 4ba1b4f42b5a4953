package store

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/storage/reflink"
	"github.com/pollux-ha/pollux/storage/space"
	"github.com/pollux-ha/pollux/tests/loopdev"
)

func TestCopyOnWriteLeavesSpaceForOtherGuests(t *testing.T) {
	const size, block = 32 << 20, 1 << 20
	dir, data := loopdev.Mount(t, "xfs", 400<<20), bytes.Repeat([]byte{1}, block)
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	overwrite := func(d *Disk, end int64) (err error) {
		for at := int64(0); at < end && err == nil; at += block {
			_, err = d.WriteAt(data, at)
		}
		return cmp.Or(err, d.Sync())
	}
	var all [4]*Disk
	for i := range all {
		d, err := OpenDisk(t.Context(), fmt.Sprint(dir, "/", i), size, false)
		check(err)
		defer d.Close()
		all[i] = d
	}
	guest, neighbor, snapshot, filler := all[0], all[1], all[2].file, all[3].file
	check(overwrite(guest, size))
	check(reflink.File(t.Context(), snapshot, guest.file, size, func(int64) {}))
	b, err := space.OfFile(filler)
	check(cmp.Or(err, unix.Fallocate(int(filler.Fd()), 0, 0, int64(b.Above(space.SharedLimit))-size/4)))

	if err := overwrite(guest, size); !errors.Is(err, errSharedLimit) || !errors.Is(err, unix.ENOSPC) {
		t.Fatalf("overwriting shared blocks: %v", err)
	}
	check(guest.Sync())
	check(overwrite(neighbor, size/2))
	check(overwrite(guest, block)) // which is no longer shared
	check(snapshot.Truncate(0))
	check(overwrite(guest, size))
}
