package disks

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// MemoryTerm returns the term of the suspension whose complete or partial memory image has that file name, or 0 for
// other names. The guest's process writes these files.
func MemoryTerm(name string) (t raftstate.Term) {
	if _, err := fmt.Sscanf(name, ipc.MemoryName, &t); err != nil {
		return 0
	}
	return t
}

// RemoveMemory removes from a guest's directory the saved memory of suspensions up to a term.
func RemoveMemory(dir string, upTo raftstate.Term) error {
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		if t := MemoryTerm(e.Name()); t != 0 && t <= upTo && err == nil {
			if err = os.Remove(filepath.Join(dir, e.Name())); errors.Is(err, fs.ErrNotExist) {
				err = nil
			}
		}
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// Suspended returns the path of a suspended guest's memory image in the directory of disk, or "".
func Suspended(disk string) string {
	if _, err := os.Lstat(disk + markerSuffix); err != nil {
		return "" // it is not a guest's disk
	}
	entries, _ := os.ReadDir(filepath.Dir(disk))
	for _, e := range entries {
		if MemoryTerm(e.Name()) != 0 {
			return filepath.Join(filepath.Dir(disk), e.Name())
		}
	}
	return ""
}
