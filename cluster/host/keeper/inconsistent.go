package keeper

import (
	"time"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/host/keeper/plan"
	"github.com/pollux-ha/pollux/cluster/judge/health"
	"github.com/pollux-ha/pollux/cluster/link"
)

// Inconsistent returns nil unless this host's disk copy is known to be inconsistent.
func (k *Keeper) Inconsistent() *health.Inconsistent { return k.inconsistent.Load() }

// Missing returns plan.Disk.Missing as of the last look.
func (k *Keeper) Missing() string {
	why, _ := k.missing.Load().(string)
	return why
}

func (k *Keeper) noteDisk(d plan.Disk) {
	var i *health.Inconsistent
	if d.State == "inconsistent" {
		i = &health.Inconsistent{}
		if d.Previous != 0 {
			i.Previous = link.At(time.Unix(d.Previous, 0))
		}
	}
	k.inconsistent.Store(i)
	if d.Missing != "" && d.Missing != k.Missing() {
		k.host.Records.Note(audit.Fault, k.Guest, k.last.Term, map[string]any{"what": "this host's disk copy is not current", "reason": d.Missing})
	}
	k.missing.Store(d.Missing)
}
