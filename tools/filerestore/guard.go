package filerestore

import (
	"io"
	"os"
	"sync/atomic"
)

// readGuard kills guestfish before a failed read returns. Otherwise the tools in the appliance would carry on: tar pads
// the file with zeros, and a file system that cannot be probed is omitted.
type readGuard struct {
	process *os.Process
	fault   atomic.Pointer[error] // the first read error
}

func (g *readGuard) err() error {
	if g == nil || g.fault.Load() == nil {
		return nil
	}
	return *g.fault.Load()
}

type guardedDisk struct {
	io.ReaderAt
	guard *readGuard
}

func (d guardedDisk) ReadAt(p []byte, off int64) (int, error) {
	n, err := d.ReaderAt.ReadAt(p, off)
	if n < len(p) {
		d.guard.fault.CompareAndSwap(nil, &err)
		_ = d.guard.process.Kill() // it may have exited already
	}
	return n, err
}
