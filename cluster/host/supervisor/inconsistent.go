package supervisor

import (
	"time"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/health"
	"github.com/pollux-ha/pollux/cluster/host/supervisor/reconcile"
	"github.com/pollux-ha/pollux/cluster/ipc"
)

// Inconsistent returns nil unless this host's disk copy is known to be inconsistent.
func (k *Supervisor) Inconsistent() *health.Inconsistent { return k.inconsistent.Load() }

// Missing returns reconcile.Disk.Missing as of the last pass.
func (k *Supervisor) Missing() string {
	why, _ := k.missing.Load().(string)
	return why
}

// Imported returns reconcile.Disk.Imported as of the last pass.
func (k *Supervisor) Imported() bool { return k.imported.Load() }

func (k *Supervisor) recordDisk(d reconcile.Disk) {
	var i *health.Inconsistent
	if d.State == "inconsistent" {
		i = &health.Inconsistent{ChangedInUse: d.ChangedInUse}
		if d.Previous != 0 {
			i.Previous = ipc.At(time.Unix(d.Previous, 0))
		}
	}
	k.inconsistent.Store(i)
	if d.Missing != "" && d.Missing != k.Missing() {
		k.host.Records.Note(audit.Fault, k.Guest, k.last.Term, map[string]any{"what": "this host's disk copy is not current", "reason": d.Missing})
	}
	k.missing.Store(d.Missing)
	k.imported.Store(d.Imported)
}
