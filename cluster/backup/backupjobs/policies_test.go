package backupjobs

import (
	"errors"
	"fmt"
	"testing"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/backup/backupplan"
	"github.com/pollux-ha/pollux/cluster/backup/catalog"
	"github.com/pollux-ha/pollux/cluster/consensus/consensustest"
	"github.com/pollux-ha/pollux/cluster/events/eventqueue"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

func TestPolicyForAHundredGuests(t *testing.T) {
	node, ctx := consensustest.SingleNode(t, "a"), t.Context()
	j := New(Deps{Node: node, Catalog: catalog.New(catalog.Deps{Node: node}), Records: eventqueue.New(zap.NewNop())})
	p, err := backupplan.Policy{Name: "all", Plan: backupplan.Plan{Directory: "/nfs/b", When: "every 1h"}}.Complete()
	posted := backupplan.PostedPolicy{Policy: p, Mounts: map[string]string{"a": "/nfs"}}
	if err := errors.Join(err, node.Post(ctx, node.Document(backupplan.PolicyKind, p.Name), posted, ""), j.ApplyPolicies(ctx)); err != nil {
		t.Fatal(err)
	}
	spec := raftstate.Spec{Hosts: []string{"a"}, Kernel: "k", MemoryBytes: 4096, CPUs: 1}
	consensustest.Guest(t, node, "diskless", spec)
	spec.Disks = []raftstate.DiskSpec{{SizeBytes: 1 << 20}}
	for i := range 100 {
		consensustest.Guest(t, node, fmt.Sprint("g", i), spec)
	}
	if err := j.ApplyPolicies(ctx); err != nil || len(j.Policies()[0].Guests) != 100 {
		t.Fatalf("%+v, %v", j.Policies(), err)
	}
	a, _ := node.Guest("g99")
	if s := j.State(&a); s.CheckMount("a", "/") == nil {
		t.Error("the first backup of a later guest would go into the unmounted directory")
	}
	version := node.Document(backupplan.PlanKind, a.Guest).Version
	if err := New(j.deps).ApplyPolicies(ctx); err != nil || node.Document(backupplan.PlanKind, a.Guest).Version != version {
		t.Errorf("the next leader rewrites plans: %v", err)
	}
	if err := errors.Join(node.Post(ctx, node.Document(backupplan.PolicyKind, p.Name), nil, ""), j.ApplyPolicies(ctx)); err != nil || len(node.Documents(backupplan.PlanKind)) > 0 {
		t.Errorf("plans outlive their policy: %v", err)
	}
}
