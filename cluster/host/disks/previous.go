package disks

import (
	"path/filepath"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/storage/undolog"
)

// previous returns the Unix time of the state to which inconsistent disks can be rolled back, or zero.
func previous(dir string, s raftstate.Spec) int64 {
	h := undolog.HeaderOf(filepath.Join(dir, undolog.FileName))
	if h.ID == 0 {
		return 0
	}
	for _, path := range Paths(dir, s) {
		if m, _ := parseMarker(path); m.State == "inconsistent" && m.Undo != h.ID || h.LacksPart(path) {
			return 0
		}
	}
	return h.Time.Unix()
}
