package supervisor

import (
	"cmp"

	"github.com/pollux-ha/pollux/cluster/backup/backupstore"
	"github.com/pollux-ha/pollux/cluster/host/disks"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// Describe is what a backup says of a guest of a cluster.
func Describe(cluster string, a raftstate.Assignment) backupstore.Description {
	return backupstore.Description{Spec: a.Spec, UUID: cmp.Or(a.Spec.Identity.UUID, ipc.MachineUUID(cluster, a.Guest))}
}

// Series are the names of a guest's series of backups, by disk: ehr-disk0. A disk that is never written to has none.
func Series(guest string, s raftstate.Spec) []string {
	names := make([]string, len(s.AllDisks()))
	for i, d := range s.AllDisks() {
		if !d.ReadOnly {
			names[i] = guest + "-" + disks.Name(s, i)
		}
	}
	return names
}
