package store

import (
	"errors"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/cluster/ipc"
)

// A disk fails as commanded, and recovers when the fault expires or another command arrives.
func TestInject(t *testing.T) {
	d := open(t, config(t.TempDir())).Disks()[0]
	b := make([]byte, 8192)
	read := func(off int64) error { _, err := d.ReadAt(b, off); return err }
	write := func(off int64) error { _, err := d.WriteAt(b, off); return err }
	injectFault := func(f ipc.DiskFault) {
		t.Helper()
		f.Seconds = 3600
		if err := d.Inject(f); err != nil {
			t.Fatal(err)
		}
	}
	injectFault(ipc.DiskFault{Kind: ipc.DiskUnreadable, Offset: 8192, Bytes: 16384})
	if read(0) != nil || !errors.Is(read(4096), unix.EIO) || !errors.Is(read(16384), unix.EIO) || read(24576) != nil {
		t.Error("another range can't be read")
	}
	if err := write(8192); err != nil || read(8192) != nil || read(16384) == nil {
		t.Errorf("a range that was written (%v) is good, and no other", err)
	}
	injectFault(ipc.DiskFault{Kind: ipc.DiskFull})
	if !errors.Is(write(0), unix.ENOSPC) || !errors.Is(d.Zero(0, 4096, false), unix.ENOSPC) || read(16384) != nil || d.Sync() != nil {
		t.Error("a full disk fails otherwise")
	}
	injectFault(ipc.DiskFault{Kind: ipc.DiskUnwritable})
	if !errors.Is(write(0), unix.EIO) || !errors.Is(d.Sync(), unix.EIO) || read(0) != nil {
		t.Error("a disk that can't be written fails otherwise")
	}
	injectFault(ipc.DiskFault{Kind: ipc.DiskHangs})
	answered := make(chan error)
	go func() { answered <- read(0) }()
	select {
	case err := <-answered:
		t.Errorf("answered: %v", err)
	default:
	}
	if err := d.Inject(ipc.DiskFault{Kind: ipc.DiskUnreadable, Seconds: 1e-9}); err != nil {
		t.Fatal(err)
	}
	<-answered
	for d.fault.Load() != nil { // its timer is about to come
		if err := write(0); err != nil {
			t.Fatal(err)
		}
	}
	if err := read(0); err != nil {
		t.Error(err)
	}
	for _, f := range []ipc.DiskFault{
		{}, {Kind: "melts", Seconds: 1}, {Kind: ipc.DiskHangs}, {Kind: ipc.DiskHangs, Seconds: 1e9}, {Kind: ipc.DiskFull, Seconds: 1, Offset: 1},
		{Kind: ipc.DiskUnreadable, Seconds: 1, Offset: diskBytes}, {Kind: ipc.DiskUnreadable, Seconds: 1, Offset: 1, Bytes: diskBytes}, {Kind: ipc.DiskUnreadable, Seconds: 1, Offset: -1},
	} {
		if err := d.Inject(f); err == nil {
			t.Errorf("followed: %+v", f)
		}
	}
}
