package guestagent

import (
	"context"
	"encoding/json"
	"errors"
	"testing"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/consensus/consensustest"
	"github.com/pollux-ha/pollux/cluster/events/eventqueue"
	"github.com/pollux-ha/pollux/cluster/host/supervisor"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/peers"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/internal/taskgroup"
	"github.com/pollux-ha/pollux/tests/crash/shim"
)

func TestMain(m *testing.M) {
	shim.KeepInMemory()
	m.Run()
}

// A guest whose agent is silent counts as up once its process has lived for a while.
func TestAGuestWithoutAnAgent(t *testing.T) {
	dir, log := t.TempDir(), zap.NewNop()
	ctx, cancel := context.WithCancel(t.Context())
	group := taskgroup.New(ctx)
	defer func() { cancel(); group.Wait() }()
	node, cfg, a1 := consensustest.SingleNode(t, "a"), &config.Config{Name: "a", StateDir: dir, RunDir: dir}, raftstate.ProcessID{Host: "a", Incarnation: 1}
	consensustest.Guest(t, node, "g", raftstate.Spec{Hosts: []string{"a"}, Kernel: "k", MemoryBytes: 4096, CPUs: 1}, raftstate.Command{Kind: raftstate.Start, By: a1})
	age := 0.0
	g := New(Deps{
		Host: "a", Role: pki.RoleHost, Tasks: group, Node: node,
		Supervisors: supervisor.New(supervisor.Deps{Config: cfg, Log: log, Tasks: group, Records: eventqueue.New(log)}),
		Reports: peers.NewReports(peers.New(node, nil), peers.Deps{Name: "a", Log: log, Own: func() peers.HostInfo {
			return peers.HostInfo{Processes: []peers.ProcessInfo{{Guest: "g", ProcessID: a1, Status: &ipc.Status{Role: ipc.RolePrimary}, AgeSeconds: age}}}
		}}),
	})
	a, err := g.Check("g", "ping", 0)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := g.ask(ctx, a, request{Guest: "g", Command: "ping"}); !errors.Is(err, errdefs.ErrUnreachable) {
		t.Errorf("a guest without a process answers: %v", err)
	}
	// The guest has moved here, and this host learns of it later than who asks.
	body, err := json.Marshal(request{Guest: "g", Command: "ping", Term: a.Term + 1})
	if err != nil {
		t.Fatal(err)
	}
	soon, cancelSoon := context.WithTimeout(ctx, 10*time.Millisecond)
	defer cancelSoon()
	if _, err := g.Answer(soon, pki.Peer{Name: "b", Role: pki.RoleHost}, body); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("it answers before it knows of the move: %v", err)
	}
	if g.IsUp(a, time.Second) {
		t.Error("a guest is up as it starts")
	}
	if age = bootTime.Seconds(); !g.IsUp(a, time.Second) {
		t.Errorf("a guest is not up after %v", bootTime)
	}
	if _, err := g.Check("g", "format", 0); !errors.Is(err, errdefs.ErrRefused) {
		t.Errorf("a command that no agent knows: %v", err)
	}
	if _, err := g.Check("h", "ping", 0); !errors.Is(err, errdefs.ErrNoGuest) {
		t.Errorf("a guest that does not exist: %v", err)
	}
}
