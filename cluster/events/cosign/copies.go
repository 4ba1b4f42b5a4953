package cosign

import (
	"path/filepath"
	"strings"

	"github.com/pollux-ha/pollux/audit/seal"
)

// Copies returns all sealed logs of a kind that this member holds, its own included. It touches no file.
func (n *Cosigner) Copies(kind seal.Kind) (all []seal.Copy) {
	if !n.isOpen() {
		return nil
	}
	for _, b := range n.sealedLogs() {
		if b.name.Kind != kind {
			continue
		}
		// After a start, isCurrent knows this member's own log only once the files have been compared with it.
		current := n.isCurrent(b) || b.key == n.key.Key && b == n.newestOwn(kind)
		all = append(all, seal.Copy{Name: b.name.Dir(), Member: b.name.Member, Path: filepath.Join(b.dir, seal.RecordsFile), Current: current})
	}
	return all
}

// Caveats explains why Copies may be incomplete.
func (n *Cosigner) Caveats() []string {
	const effect = ", so records of replaced or restored machines may be missing: "
	switch {
	case !n.isOpen():
		return []string{n.Member + " has not opened its sealed logs yet" + effect + "try again, or ask another member"}
	case !n.overseers()(n.Member):
		return []string{n.Member + " keeps no copies of other members' logs" + effect + "ask one of " + strings.Join(n.Overseers(), ", ")}
	}
	return nil
}

func (n *Cosigner) isOpen() bool {
	select {
	case <-n.opened:
		return true
	default:
		return false
	}
}
