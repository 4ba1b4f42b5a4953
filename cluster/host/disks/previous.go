package disks

import (
	"os"
	"path/filepath"
	"syscall"

	"github.com/pollux-ha/pollux/cluster/pact"
	"github.com/pollux-ha/pollux/internal/base/undo"
)

// previous returns the Unix time of the state to which inconsistent disks can be rolled back, or zero.
func previous(dir string, s pact.Spec) int64 {
	f, err := os.OpenFile(filepath.Join(dir, undo.FileName), os.O_RDONLY|syscall.O_NOFOLLOW|syscall.O_NONBLOCK, 0)
	if err != nil {
		return 0
	}
	defer f.Close()
	h, err := undo.ReadHeader(f)
	if err != nil || h.ID == 0 {
		return 0
	}
	for _, path := range Paths(dir, s) {
		if m, _ := parseMark(path); m.State == "inconsistent" && m.Undo != h.ID {
			return 0
		}
	}
	return h.Time.Unix()
}
