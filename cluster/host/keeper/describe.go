package keeper

import (
	"cmp"

	"github.com/pollux-ha/pollux/cluster/host/backups"
	"github.com/pollux-ha/pollux/cluster/host/disks"
	"github.com/pollux-ha/pollux/cluster/link"
	"github.com/pollux-ha/pollux/cluster/pact"
)

// Describe is what a backup says of a guest of a cluster.
func Describe(cluster string, a pact.Assignment) backups.Description {
	return backups.Description{Spec: a.Spec, UUID: cmp.Or(a.Spec.Identity.UUID, link.MachineUUID(cluster, a.Guest))}
}

// Series are the names of a guest's series of backups, by disk: ehr-disk0. A disk that is never written to has none.
func Series(guest string, s pact.Spec) []string {
	names := make([]string, len(s.AllDisks()))
	for i, d := range s.AllDisks() {
		if !d.ReadOnly {
			names[i] = guest + "-" + disks.Name(s, i)
		}
	}
	return names
}
