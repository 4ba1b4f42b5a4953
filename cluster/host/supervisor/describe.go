package supervisor

import (
	"cmp"

	"github.com/pollux-ha/pollux/cluster/backup/backupstore"
	"github.com/pollux-ha/pollux/cluster/host/disks"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// Describe returns the description of a guest that is stored with its backups.
func Describe(cluster string, a raftstate.Assignment) backupstore.Description {
	return backupstore.Description{Spec: a.Spec, UUID: cmp.Or(a.Spec.Identity.UUID, ipc.MachineUUID(cluster, a.IdentitySeed())), FormerNames: a.FormerNames()}
}

// Series returns the names of a guest's backup series by disk, such as ehr-disk0. The name is empty for a read-only
// disk.
func Series(guest string, s raftstate.Spec) []string {
	names := make([]string, len(s.AllDisks()))
	for i, d := range s.AllDisks() {
		if !d.ReadOnly {
			names[i] = guest + "-" + disks.Name(s, i)
		}
	}
	return names
}
