package suspend

import (
	"errors"
	"fmt"
	"os"

	"github.com/pollux-ha/pollux/cluster/base/durable"
	"github.com/pollux-ha/pollux/vmm/blockfile"
	"github.com/pollux-ha/pollux/vmm/memory"
)

// syncBytes is how much of an image waits in the host's cache at most: other guests' flushes would wait behind it.
const syncBytes = 32 << 20

// WriteFile writes an image to a new file, and returns its size. The file gets its name only when it is whole and durable.
func WriteFile(path string, h Header, ram *memory.RAM, progress Progress) (int64, error) {
	f, err := os.OpenFile(path+".part", os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return 0, err
	}
	w := &steadyFile{f: f}
	if err = Write(w, h, ram, progress); err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err == nil {
		err = durable.Rename(f.Name(), path)
	}
	if err != nil {
		_ = os.Remove(f.Name()) // else the daemon does
		return 0, fmt.Errorf("write %s: %w", path, err)
	}
	return w.written, nil
}

// steadyFile makes what is written durable as it goes.
type steadyFile struct {
	f               *os.File
	written, synced int64
}

func (s *steadyFile) Write(p []byte) (int, error) {
	n, err := s.f.Write(p)
	if s.written += int64(n); err == nil && s.written-s.synced >= syncBytes {
		s.synced, err = s.written, blockfile.Sync(s.f)
	}
	return n, err
}
