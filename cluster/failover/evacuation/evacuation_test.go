package evacuation

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/consensus"
	"github.com/pollux-ha/pollux/cluster/consensus/consensustest"
	"github.com/pollux-ha/pollux/cluster/events/eventqueue"
	"github.com/pollux-ha/pollux/cluster/host/supervisor"
	"github.com/pollux-ha/pollux/cluster/host/supervisor/process"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/peers"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/cluster/placement/quarantine"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/cluster/raftstate/raftstatetest"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/internal/taskgroup"
	"github.com/pollux-ha/pollux/tests/crash/shim"
)

func TestMain(m *testing.M) {
	shim.KeepInMemory()
	m.Run()
}

var a1, b1 = raftstate.ProcessID{Host: "a", Incarnation: 1}, raftstate.ProcessID{Host: "b", Incarnation: 1}

// newEvacuation returns an Evacuation of host a. The other hosts report what plans returns.
func newEvacuation(t *testing.T, node *consensus.Node, role pki.Role, plans func(host string) (peers.HostInfo, error)) *Evacuation {
	dir, log := t.TempDir(), zap.NewNop()
	cfg := &config.Config{Name: "a", StateDir: dir, RunDir: dir}
	cfg.Shutdown = config.Shutdown{Guests: config.ShutdownSwitchover, Within: config.Duration(time.Minute)}
	ctx, cancel := context.WithCancel(t.Context())
	p := Deps{
		Config: cfg, Role: role, Log: log, Records: eventqueue.New(log), Tasks: taskgroup.New(ctx), Node: node,
		Ask: func(_ context.Context, host string) (peers.HostInfo, error) { return plans(host) },
	}
	p.Supervisors = supervisor.New(supervisor.Deps{Config: cfg, Log: log, Tasks: p.Tasks, Records: p.Records})
	p.Quarantine = quarantine.New(quarantine.Deps{Host: "a", Log: log, Records: p.Records, Tasks: p.Tasks, Propose: node.Propose, Out: node.Quarantines, Document: node.Document})
	t.Cleanup(func() { cancel(); p.Tasks.Wait() })
	return New(p)
}

// A guest leaves its host only for a replica that can take over. Otherwise the user who shuts the host down is given
// the reason.
func TestMoveOut(t *testing.T) {
	node := consensustest.SingleNode(t, "a")
	spec := raftstate.Spec{Hosts: []string{"a", "b"}, Kernel: "k", MemoryBytes: 4096, CPUs: 1}
	start, protect := raftstate.Command{Kind: raftstate.Start, By: a1}, raftstate.Command{Kind: raftstate.Protect, By: a1, Other: b1, Epoch: 1}
	consensustest.Guest(t, node, "solo", spec, start)
	consensustest.Guest(t, node, "stops", spec, start, raftstate.Command{Kind: raftstate.SetDesired, Desired: raftstate.DesiredStopped})
	consensustest.Guest(t, node, "pair", spec, start, protect)
	silent := errors.New("no route")

	for name, c := range map[string]struct {
		guest string
		plans peers.HostInfo
		err   error
		want  string
	}{
		"unknown":                    {guest: "x", want: "has not reached the cluster"},
		"meant to stop":              {guest: "stops", want: "meant to stop"},
		"no replica":                 {guest: "solo", want: "it is solo"},
		"both hosts shut down":       {guest: "pair", plans: peers.HostInfo{Leaving: true, ShuttingDown: true}, want: "host b is shutting down"},
		"the other daemon is silent": {guest: "pair", err: silent, want: "host b is not responding (no route)"},
	} {
		ctx, cancel := context.WithCancel(t.Context())
		asked := 0
		e := newEvacuation(t, node, pki.RoleHost, func(string) (peers.HostInfo, error) {
			if asked++; asked > 3*queryAttempts { // it might be restarting, and is given the time that there is
				cancel()
			}
			return c.plans, c.err
		})
		if err := e.moveOut(ctx, c.guest); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v", name, err)
		}
		cancel()
	}

	// The daemon beside the replica restarts: the guest waits for it, and goes.
	asked := 0
	e := newEvacuation(t, node, pki.RoleHost, func(string) (peers.HostInfo, error) {
		if asked++; asked <= 3*queryAttempts {
			return peers.HostInfo{}, silent
		}
		a, _ := node.Guest("pair")
		v, err := node.Propose(t.Context(), raftstate.Command{Kind: raftstate.Switchover, ID: "over", Guest: "pair", Term: a.Term, By: a1, Other: b1, Epoch: 2})
		if err != nil || !v.Applied {
			t.Errorf("switch over: %+v %v", v, err)
		}
		return peers.HostInfo{}, nil
	})
	if err := e.moveOut(t.Context(), "pair"); err != nil || asked <= 3*queryAttempts {
		t.Errorf("after %d questions: %v", asked, err)
	}
}

// A process is ended in favor of its replica only if the process itself reports that it has one. The daemon may have
// started just before its host shuts down, and know of a replica that was lost long ago: the guest would be powered off
// without warning.
func TestWhoMayBeLeftToAReplica(t *testing.T) {
	pair := raftstatetest.Guest(raftstatetest.Protected)
	stops := pair
	stops.Desired = raftstate.DesiredStopped
	for mode, want := range map[string]bool{"protected": true, "switching": true, "solo": false, "syncing": false, "deciding": false, "": false} {
		if got := canFailOver(pair, raftstatetest.A1, mode); got != want {
			t.Errorf("the process reports %q: %v", mode, got)
		}
	}
	if canFailOver(pair, raftstatetest.A2, "protected") || canFailOver(stops, raftstatetest.A1, "protected") || canFailOver(raftstatetest.Guest(raftstatetest.Solo), raftstatetest.A1, "protected") {
		t.Error("a process is ended that does not run the guest, or whose guest is to stop or has no replica")
	}
}

// A host without guests is done at once, and gets none from then on. A witness has nothing to end.
func TestShutDownWithoutGuests(t *testing.T) {
	node := consensustest.SingleNode(t, "a")
	noHost := func(host string) (peers.HostInfo, error) {
		t.Errorf("%s was asked", host)
		return peers.HostInfo{}, nil
	}
	w := newEvacuation(t, node, pki.RoleWitness, noHost)
	if _, err := w.ShutDown(t.Context(), "op"); !errors.Is(err, errdefs.ErrNoGuests) || w.Started() {
		t.Errorf("a witness: %v", err)
	}
	e := newEvacuation(t, node, pki.RoleHost, noHost)
	for range 2 {
		if outcomes, err := e.ShutDown(t.Context(), "op"); err != nil || len(outcomes) != 0 {
			t.Errorf("%v %v", outcomes, err)
		}
	}
	if !e.Started() || !e.deps.Supervisors.ShuttingDown() {
		t.Error("the host would take guests")
	}
}

// A guest has shut down with its host. The reported outcome stands, even while the supervisor still knows the process.
func TestTheEndOfAGuestIsReportedOnce(t *testing.T) {
	node := consensustest.SingleNode(t, "a")
	spec := raftstate.Spec{Hosts: []string{"a"}, Kernel: "k", MemoryBytes: 4096, CPUs: 1}
	consensustest.Guest(t, node, "g", spec, raftstate.Command{Kind: raftstate.Start, By: a1}, raftstate.Command{Kind: raftstate.Stop, By: a1})
	e := newEvacuation(t, node, pki.RoleHost, nil)
	e.deps.Config.Program = []string{"/bin/true"}
	p, err := process.NewHost(e.deps.Config, e.deps.Log).Start(t.Context(), ipc.ProcessConfig{Guest: "g", ProcessID: a1}, func(any) {})
	if err != nil {
		t.Fatal(err)
	}
	<-p.Done()
	const reported = "it has shut down"
	e.outcome("g", 1, reported)
	e.evacuateGuest(e.deps.Supervisors.Supervisor("g"), p)
	if got := e.outcomes["g"]; got != reported {
		t.Errorf("the outcome is now: %s", got)
	}
}
