package disks

import (
	"path/filepath"

	"github.com/pollux-ha/pollux/cluster/pact"
	"github.com/pollux-ha/pollux/internal/base/undo"
)

// previous returns the Unix time of the state to which inconsistent disks can be rolled back, or zero.
func previous(dir string, s pact.Spec) int64 {
	h := undo.HeaderOf(filepath.Join(dir, undo.FileName))
	if h.ID == 0 {
		return 0
	}
	for _, path := range Paths(dir, s) {
		if m, _ := parseMark(path); m.State == "inconsistent" && m.Undo != h.ID || h.LacksPart(path) {
			return 0
		}
	}
	return h.Time.Unix()
}
