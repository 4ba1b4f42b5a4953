package supervisor

import (
	"testing"

	"github.com/pollux-ha/pollux/cluster/host/supervisor/process"
	"github.com/pollux-ha/pollux/cluster/host/supervisor/reconcile"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/cluster/raftstate/raftstatetest"
)

// A process that was started for a cold start has run the guest, and followed another primary after a switchover. That
// primary's host is lost, and an operator requests a start here. The guest could not start from this process's memory.
func TestAStartRequestNeedsABlankProcess(t *testing.T) {
	p := raftstate.ProcessID{Host: "a", Incarnation: 1}
	k := &Supervisor{states: map[raftstate.ProcessID]*processState{p: {cold: true}}}
	lost := raftstatetest.Guest(func(a *raftstate.Assignment) {
		a.Term, a.Mode, a.Primary = 5, raftstate.Solo, raftstate.ProcessID{Host: "b", Incarnation: 2}
		a.Gone = []raftstate.ProcessID{a.Primary}
		a.CurrentDisk = raftstate.DiskCopy{Host: "b", Term: 3}
	})
	decided := func() reconcile.Steps {
		return reconcile.Decide(reconcile.View{
			Host: "a", Guest: lost, Exists: true, Disk: reconcile.Disk{State: "outdated", Term: 1}, StartRequest: &reconcile.StartRequest{Loss: "the last hour", Operator: "o"},
			Processes: []reconcile.Process{{ProcessID: p, Ready: true, Cold: k.states[p].cold}},
		})
	}
	for _, role := range []ipc.Role{ipc.RoleWaiting, ipc.RoleReplica, ipc.RoleWaiting} {
		k.recordRole(p, role)
		if role == ipc.RoleWaiting && k.states[p].cold && decided().Start == nil {
			t.Error("a blank process does not start the guest")
		}
	}
	if d := decided(); d.Start != nil || len(d.Abandon) != 1 {
		t.Errorf("a process that has been a replica is to start the guest from the disks: %+v", d)
	}
}

// An operator accepts a loss for the state known at the time. The request expires once the guest has run since, or is
// meant to be stopped.
func TestARequestIsForOneStart(t *testing.T) {
	h, _ := newHost(t)
	before := raftstatetest.Guest(func(a *raftstate.Assignment) { a.Term = 5 })
	for name, c := range map[string]struct {
		change func(*raftstate.Assignment)
		stays  bool
	}{
		"nothing has happened":      {func(*raftstate.Assignment) {}, true},
		"its host was disclaimed":   {func(a *raftstate.Assignment) { a.Gone = []raftstate.ProcessID{raftstatetest.A1} }, true},
		"it runs on another host":   {func(a *raftstate.Assignment) { a.Term, a.Mode, a.Primary = 6, raftstate.Solo, raftstatetest.A1 }, false},
		"it is meant to be stopped": {func(a *raftstate.Assignment) { a.Desired = raftstate.DesiredStopped }, false},
	} {
		k := newSupervisor(h, before.Guest)
		k.last, k.startRequest = before, &reconcile.StartRequest{Loss: "the last hour", Operator: "o"}
		now := before
		c.change(&now)
		if k.transition(now, true); (k.startRequest != nil) != c.stays {
			t.Errorf("%s: the request is pending: %v", name, k.startRequest != nil)
		}
	}
}

// A process may end before its supervisor has learned of its start. Nothing may wait for its end then, or the guest
// could not be started again.
func TestAProcessThatEndsAtOnce(t *testing.T) {
	h, _ := newHost(t)
	h.Config.Program = []string{"true"}
	k := newSupervisor(h, "g")
	ended := make(chan any, 1)
	p, err := h.processes.Start(t.Context(), ipc.ProcessConfig{Guest: "g", ProcessID: raftstate.ProcessID{Host: "c", Incarnation: 1}}, func(e any) {
		if _, is := e.(process.Exited); is {
			ended <- e
		}
	})
	if err != nil {
		t.Fatal(err)
	}
	k.handleEvent(t.Context(), <-ended)
	k.handleEvent(t.Context(), spawnResult{p: p})
	if all := k.Processes(); len(all) != 0 {
		t.Errorf("%v has ended, and counts as living", all[0].ProcessID)
	}
}
