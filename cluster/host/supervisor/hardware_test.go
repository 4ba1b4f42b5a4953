package supervisor

import (
	"testing"

	"github.com/pollux-ha/pollux/cluster/host/supervisor/reconcile"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/cluster/raftstate/raftstatetest"
)

// A host was cut off while its guest was stopped, got more memory or a larger disk, and started elsewhere. The process
// that the host still has can't become the replica of such a guest, so it is replaced by one that can. Nor does a guest
// start in a process that was created before the change.
func TestAProcessWithOtherHardwareIsReplaced(t *testing.T) {
	h, _ := newHost(t)
	h.Config.Name, h.Config.Program = "b", []string{"true"}
	runs := raftstatetest.Guest(raftstatetest.Solo)
	runs.Spec.MemoryBytes, runs.Spec.CPUs = 1<<30, 1
	p, err := h.processes.Start(t.Context(), ipc.ProcessConfig{Guest: "g", ProcessID: raftstatetest.B1, Spec: runs.Spec}, func(any) {})
	if err != nil {
		t.Fatal(err)
	}
	<-p.Done() // what it was started with is known all the same
	k := newSupervisor(h, "g")
	k.stateOf(p.ProcessID).cold = true
	for name, c := range map[string]struct {
		change func(*raftstate.Spec)
		suits  bool
	}{
		"as it was":     {func(*raftstate.Spec) {}, true},
		"another order": {func(s *raftstate.Spec) { s.Hosts = []string{"b", "a"} }, true},
		"more memory":   {func(s *raftstate.Spec) { s.MemoryBytes *= 2 }, false},
		"more vCPUs":    {func(s *raftstate.Spec) { s.CPUs++ }, false},
		"a larger disk": {func(s *raftstate.Spec) { s.Disks = []raftstate.DiskSpec{{SizeBytes: 8192, Grown: []uint64{4096}}} }, false},
	} {
		now := runs
		c.change(&now.Spec)
		is := k.processView(p, now, false)
		steps := reconcile.Decide(reconcile.View{Host: "b", Guest: now, Exists: true, Chosen: true, Processes: []reconcile.Process{is}})
		if is.Cold != c.suits || (steps.Replica == p.ProcessID) != c.suits || (len(steps.Abandon) == 0) != c.suits {
			t.Errorf("%s: %+v, and %+v is to be done", name, is, steps)
		}
	}
}
