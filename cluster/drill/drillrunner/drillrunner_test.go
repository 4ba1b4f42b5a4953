package drillrunner

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/consensus/consensustest"
	"github.com/pollux-ha/pollux/cluster/drill"
	"github.com/pollux-ha/pollux/cluster/events/eventqueue"
	"github.com/pollux-ha/pollux/cluster/health/diagnosis"
	"github.com/pollux-ha/pollux/cluster/host/supervisor"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/operations"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/internal/taskgroup"
)

func TestOutcome(t *testing.T) {
	unanswered, runs := errors.New("the probe has not succeeded"), ipc.ForkState{Running: true}
	for _, c := range []struct {
		unanswered, cause error
		fork              ipc.ForkState
		want              string
	}{
		{nil, nil, runs, "passed: <nil>"},
		{nil, errForkExited, ipc.ForkState{Running: true, ExitReason: "dropped after the last answer"}, "passed: <nil>"},
		{unanswered, errTimeout, runs, "failed: within 1m0s the probe has not succeeded"},
		{unanswered, errForkExited, ipc.ForkState{Running: true, ExitReason: "crashed", Broken: true}, "failed: crashed"},
		{unanswered, errForkExited, ipc.ForkState{Running: true, ExitReason: "no room"}, "broken-off: no room"},
		{unanswered, errMemory, runs, "broken-off: the host is low on memory"},
		{unanswered, errTimeout, ipc.ForkState{Copied: 40}, "broken-off: 1m0s were not enough to copy"},
	} {
		state, why := outcome(c.unanswered, c.cause, c.fork, time.Minute)
		if got := fmt.Sprintf("%s: %v", state, why); !strings.HasPrefix(got, c.want) {
			t.Errorf("%s; want %s", got, c.want)
		}
	}
}

func TestAComparisonAlwaysGetsAnOutcome(t *testing.T) {
	sofar := ipc.Comparison{Seconds: 2, Answers: 3, Bytes: 40, Connections: 1}
	const same = "the responses of guest and fork matched for 2.000 s (responses: 3, bytes: 40, new connections: 1)"
	for _, c := range []struct {
		fork  ipc.ForkState
		cause error
		want  string
	}{
		{ipc.ForkState{Comparison: sofar.Ended(ipc.Same, ""), ExitReason: "over"}, errForkExited, same},
		{ipc.ForkState{Comparison: sofar.Ended(ipc.Different, "port 1: it")}, errFailover, same + ", then they differed at port 1: it"},
		{ipc.ForkState{Comparison: sofar, ExitReason: "crashed", Broken: true}, errForkExited, same + ", then the comparison ended without a difference: crashed"},
		{ipc.ForkState{Comparison: sofar}, errTimeout, same + ", then the comparison ended without a difference: the drill timed out"},
		{ipc.ForkState{}, errNoReplica, "no responses were compared: the replica has exited"},
	} {
		if got := comparisonResult(c.fork, c.cause); got.Description() != c.want || got.Outcome == "" {
			t.Errorf("%s: %s; want %s", got.Outcome, got.Description(), c.want)
		}
	}
}

func TestMustEnd(t *testing.T) {
	a, b := raftstate.ProcessID{Host: "a", Incarnation: 1}, raftstate.ProcessID{Host: "b", Incarnation: 2}
	for _, c := range []struct {
		primary, replica raftstate.ProcessID
		memory           diagnosis.Memory
		want             error
	}{
		{a, b, diagnosis.Memory{Total: 1000, Available: 61}, nil},
		{a, b, diagnosis.Memory{}, nil},
		{a, b, diagnosis.Memory{Total: 1000, Available: 59}, errMemory},
		{b, a, diagnosis.Memory{}, errFailover},
		{a, raftstate.ProcessID{Host: "b", Incarnation: 3}, diagnosis.Memory{}, errNoReplica},
	} {
		if got := mustEnd(b, raftstate.Assignment{Primary: c.primary, Replica: c.replica}, c.memory); !errors.Is(got, c.want) {
			t.Errorf("%+v: %v", c, got)
		}
	}
}

// replicaHost is the host b, which has the replica of the guest g by the log, and no processes.
func replicaHost(t *testing.T, memory uint64) (*Drills, raftstate.Assignment) {
	ctx, cancel := context.WithCancel(t.Context())
	p := Deps{Config: &config.Config{Name: "b"}, Log: zap.NewNop(), Tasks: taskgroup.New(ctx), Node: consensustest.SingleNode(t, "a"), Records: eventqueue.New(zap.NewNop())}
	p.Operators = operations.NewLog("a", nil, eventqueue.New(zap.NewNop()), zap.NewNop())
	p.Supervisors = supervisor.New(supervisor.Deps{Config: p.Config, Log: p.Log, Tasks: p.Tasks})
	p.SavesMemory = func(string) bool { return false }
	t.Cleanup(func() { cancel(); p.Tasks.Wait() })
	p.Config.Timeouts.Propose = config.Duration(time.Minute)
	a, b := raftstate.ProcessID{Host: "a", Incarnation: 1}, raftstate.ProcessID{Host: "b", Incarnation: 2}
	spec := raftstate.Spec{Hosts: []string{"a", "b"}, Kernel: "builtin:ledger", MemoryBytes: memory, CPUs: 1, Nets: []raftstate.NetSpec{{MAC: "52:54:00:00:00:01", Bridge: "lan"}}}
	consensustest.Guest(t, p.Node, "g", spec, raftstate.Command{Kind: raftstate.Start, By: a}, raftstate.Command{Kind: raftstate.Protect, By: a, Other: b, Epoch: 1})
	g, _ := p.Node.Guest("g")
	return New(p), g
}

func TestADrillOfAMirrorComparesNothing(t *testing.T) {
	g := raftstate.Assignment{Mode: raftstate.Protected, Mirrored: true, Spec: raftstate.Spec{Nets: []raftstate.NetSpec{{}}}}
	q := drill.Request{Address: "10.0.0.5/24", Probes: []string{"tcp:1"}, CompareSeconds: 1}
	if _, err := Check(g, q); !errors.Is(err, errdefs.ErrRefused) || !strings.Contains(err.Error(), "omit --compare") {
		t.Errorf("on request: %v", err)
	}
	scheduled := drill.Result{Request: q, State: drill.Passed, Booted: true}
	if got := scheduled.Description(); !strings.Contains(got, "booted from the mirrored disks, so responses were not compared") {
		t.Error(got)
	}
}

func TestAHostWithoutTheMemoryRefuses(t *testing.T) {
	d, g := replicaHost(t, 64<<20)
	err := d.Begin(t.Context(), "g", "id", drill.Request{Address: "10.0.0.5/24", Probes: []string{"tcp:1"}, RoomBytes: 1 << 40})
	if !errors.Is(err, errdefs.ErrRefused) || !strings.Contains(err.Error(), "can spare") || d.running() != nil || Status(d.deps.Node, &g) != nil {
		t.Errorf("a drill of 2 TiB: %v", err)
	}
}

// A drill of a plan is begun once, and one that the host can't run is not passed over in silence.
func TestAPlanIsFollowed(t *testing.T) {
	d, g := replicaHost(t, 64<<20)
	plan := drill.Plan{Created: g.Created, Schedule: "every 366d", Since: time.Now().AddDate(-3, 0, 0), Request: drill.Request{Address: "10.0.0.5/24", Probes: []string{"command:sql"}}}
	if err := d.deps.Node.Post(t.Context(), d.deps.Node.Document(drill.PlanKind, "g"), plan, ""); err != nil {
		t.Fatal(err)
	}
	poll := func() *drill.Status {
		if err := d.checkGuest(t.Context(), g); err != nil {
			t.Fatal(err)
		}
		if r := d.running(); r != nil {
			<-r.done
		}
		return Status(d.deps.Node, &g)
	}
	d.deps.Config.Name = "a"
	if s := poll(); s.Last != nil {
		t.Fatalf("the primary's host drills: %+v", s.Last)
	}
	d.deps.Config.Name = "b"
	saving := true
	d.deps.SavesMemory = func(string) bool { return saving }
	if s := poll(); s.Last != nil {
		t.Fatalf("a drill began during a snapshot with memory: %+v", s.Last)
	}
	saving = false
	s := poll()
	if s.Last == nil || s.Last.State != drill.Aborted || !strings.Contains(s.Last.Reason, `no command "sql"`) || s.Overdue.IsZero() {
		t.Fatalf("%+v, overdue since %v", s.Last, s.Overdue)
	}
	if all := d.deps.Operators.Tasks(); len(all) != 1 || all[0].Outcome != operations.Failed || s.Last.Attempt != 1 {
		t.Errorf("attempt %d has the tasks %+v", s.Last.Attempt, all)
	}
	if again := poll(); again.Last.ID != s.Last.ID {
		t.Error("the drill is begun again before its next time")
	}
}
