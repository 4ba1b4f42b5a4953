package dataplane

import (
	"testing"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/vmm/smbios"
)

// Both hosts of a guest give it the same identity, whatever they are called, and no other guest has it.
func TestIdentity(t *testing.T) {
	a := ipc.ProcessConfig{Cluster: "c1", Guest: "ehr", ProcessID: raftstate.ProcessID{Host: "a"}}
	if is, was := identity(a).UUID, smbios.Derive("c1/ehr").String(); is != was {
		t.Errorf("the guest has the UUID %s, and had %s under the released version", is, was)
	}
	b, other, elsewhere := a, a, a
	b.ProcessID, other.Guest, elsewhere.Cluster = raftstate.ProcessID{Host: "b", Incarnation: 9}, "his", "c2"
	if identity(a) != identity(b) || identity(a) == identity(other) || identity(a) == identity(elsewhere) || raftstate.CheckUUID(identity(a).UUID) != nil {
		t.Errorf("%+v, %+v, %+v, %+v", identity(a), identity(b), identity(other), identity(elsewhere))
	}
	a.Spec.Identity = raftstate.Identity{UUID: "5c1d3b0e-52a7-4a8e-9d55-0c1f6f1f7a10", ChassisSKU: "x"}
	if i := identity(a); i.UUID != a.Spec.Identity.UUID || i.ChassisSKU != "x" {
		t.Errorf("%+v", i)
	}
}
