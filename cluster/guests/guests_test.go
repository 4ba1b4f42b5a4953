package guests

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/consensus/consensustest"
	"github.com/pollux-ha/pollux/cluster/events/eventqueue"
	"github.com/pollux-ha/pollux/cluster/failover/evacuation"
	"github.com/pollux-ha/pollux/cluster/guests/cpumodel"
	"github.com/pollux-ha/pollux/cluster/guests/dispatch"
	"github.com/pollux-ha/pollux/cluster/health/diagnosis"
	"github.com/pollux-ha/pollux/cluster/host/supervisor"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/maintenance"
	"github.com/pollux-ha/pollux/cluster/operations"
	"github.com/pollux-ha/pollux/cluster/peers"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/cluster/placement/admission"
	"github.com/pollux-ha/pollux/cluster/placement/quarantine"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/fencing"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/internal/taskgroup"
	"github.com/pollux-ha/pollux/tests/crash/shim"
)

func TestMain(m *testing.M) {
	shim.KeepInMemory()
	m.Run()
}

// alone returns the dependencies of host a, the only member. Its guests have no supervisor.
func alone(t *testing.T) Deps {
	t.Helper()
	dir, log := t.TempDir(), zap.NewNop()
	ctx, cancel := context.WithCancel(t.Context())
	group, noted := taskgroup.New(ctx), eventqueue.New(log)
	p := Deps{Config: &config.Config{Name: "a", StateDir: dir, RunDir: dir}, Role: pki.RoleHost, Node: consensustest.SingleNode(t, "a")}
	events := audit.OpenPatient(p.Config.EventLog(), "a", audit.Limits{})
	t.Cleanup(func() { cancel(); group.Wait(); events.Close() })
	p.Log = operations.NewLog("a", events, noted, log)
	p.Quarantine = quarantine.New(quarantine.Deps{Host: "a", Log: log, Records: noted, Tasks: group, Propose: p.Node.Propose, Out: p.Node.Quarantines, Document: p.Node.Document})
	p.CPUs = cpumodel.New("a", cpumodel.Local{}, p.Node)
	supervisors := supervisor.New(supervisor.Deps{Config: p.Config, Log: log, Tasks: group, Records: noted})
	p.Hosts = admission.New(admission.Deps{Config: p.Config, Role: p.Role, Log: log, Node: p.Node, Supervisors: supervisors, CPUs: p.CPUs, Quarantine: p.Quarantine})
	p.Evacuation = evacuation.New(evacuation.Deps{
		Config: p.Config, Role: p.Role, Log: log, Records: noted, Tasks: group, Node: p.Node, Supervisors: supervisors, Quarantine: p.Quarantine,
		Ask: func(_ context.Context, host string) (peers.HostInfo, error) { return peers.HostInfo{Name: host}, nil },
	})
	p.Dispatcher = dispatch.New(dispatch.Deps{Config: p.Config, Role: p.Role, Node: p.Node, Supervisors: supervisors, Log: p.Log})
	return p
}

// A guest is created once, keeps its settings, and is deleted when it is stopped. The event log has each operation.
func TestRegister(t *testing.T) {
	p := alone(t)
	r, ctx := NewRegistry(p), t.Context()
	spec := raftstate.Spec{Hosts: []string{"a"}, Kernel: "builtin:trial", MemoryBytes: 64 << 20, CPUs: 1, Nets: []raftstate.NetSpec{{MAC: "52:54:00:00:00:01", Bridge: "lan"}}}
	if err := r.Create(ctx, "g", spec, true, "ada"); err != nil {
		t.Fatal(err)
	}
	if err := r.Create(ctx, "g", spec, true, "ada"); !errors.Is(err, errdefs.ErrExists) {
		t.Errorf("the same guest once more: %v", err)
	}
	spec.Hosts = []string{"z"}
	if err := r.Create(ctx, "h", spec, true, "ada"); !errors.Is(err, errdefs.ErrRefused) {
		t.Errorf("a guest on a host that does not exist: %v", err)
	}
	before := func(raftstate.Spec) any { return nil }
	settings := []Setting{
		{"set-panic", "on_panic", raftstate.PanicKeep, before, raftstate.Command{Kind: raftstate.SetPanic, OnPanic: raftstate.PanicKeep}},
		{"set-slow", "drop_replica_ms", 3000, before, raftstate.Command{Kind: raftstate.SetSlow, DropReplicaMS: 3000}},
		{"set-stop", "stop_ms", 90_000, before, raftstate.Command{Kind: raftstate.SetStop, StopMS: 90_000}},
		{"set-start-after", "start_after", nil, before, raftstate.Command{Kind: raftstate.SetAfter}},
		{"set-switch-control", "switch_control", true, before, raftstate.Command{Kind: raftstate.SetSwitch, SwitchControl: true}},
	}
	for _, s := range settings {
		if err := r.Set(ctx, "g", s, "ada"); err != nil {
			t.Errorf("%s: %v", s.What, err)
		}
	}
	a, err := p.Node.Find("g")
	if s := a.Spec; err != nil || s.OnPanic != raftstate.PanicKeep || s.DropReplicaMS != 3000 || s.StopMS != 90_000 || !s.Nets[0].SwitchControl {
		t.Errorf("%+v %v", s, err)
	}
	if err := r.CheckStartAfter("g", []string{"g"}); !errors.Is(err, errdefs.ErrRefused) {
		t.Errorf("a guest starts after itself: %v", err)
	}
	if err := r.Delete(ctx, "g", "ada"); err != nil {
		t.Error(err)
	}
	if err := r.Set(ctx, "g", settings[1], "ada"); !errors.Is(err, errdefs.ErrNoGuest) {
		t.Errorf("a setting of a guest that is deleted: %v", err)
	}
	text, err := os.ReadFile(filepath.Clean(p.Config.EventLog()))
	if err != nil {
		t.Fatal(err)
	}
	for _, what := range []string{`"create"`, `"set-panic"`, `"drop_replica_ms":3000`, `"set-stop"`, `"delete"`} {
		if !strings.Contains(string(text), what) {
			t.Errorf("the event log does not have %s", what)
		}
	}
}

// A host in maintenance may be powered off at any time, so no guest starts there.
func TestNoGuestStartsInMaintenance(t *testing.T) {
	p, ctx := alone(t), t.Context()
	r, c := NewRegistry(p), NewControl(p)
	spec := raftstate.Spec{Hosts: []string{"a"}, Kernel: "builtin:trial", MemoryBytes: 64 << 20, CPUs: 1}
	if err := r.Create(ctx, "g", spec, false, "ada"); err != nil {
		t.Fatal(err)
	}
	if err := p.Node.Post(ctx, p.Node.Document(maintenance.Kind, "a"), maintenance.Body{Note: "new fans"}, "ada"); err != nil {
		t.Fatal(err)
	}
	for what, err := range map[string]error{"start": c.Start(ctx, "g", StartOptions{}), "create and start": r.Create(ctx, "h", spec, true, "ada")} {
		if !errors.Is(err, errdefs.ErrRefused) || !strings.Contains(err.Error(), "new fans") {
			t.Errorf("%s: %v", what, err)
		}
	}
	if err := p.Node.Post(ctx, p.Node.Document(maintenance.Kind, "a"), nil, "ada"); err != nil {
		t.Fatal(err)
	}
	if err := c.Start(ctx, "g", StartOptions{}); err != nil {
		t.Errorf("afterwards: %v", err)
	}
}

// An old copy starts only if, according to the operator, no host can still have the guest in memory.
func TestCheckStart(t *testing.T) {
	p := alone(t)
	a1, b1 := raftstate.ProcessID{Host: "a", Incarnation: 1}, raftstate.ProcessID{Host: "b", Incarnation: 1}
	consensustest.Guest(t, p.Node, "g", raftstate.Spec{Hosts: []string{"a", "b"}, Kernel: "k", MemoryBytes: 4096, CPUs: 1},
		raftstate.Command{Kind: raftstate.Start, By: a1}, raftstate.Command{Kind: raftstate.Protect, By: a1, Other: b1, Epoch: 1})
	c := NewControl(p)
	for name, o := range map[string]struct {
		StartOptions
		want string // what is wrong; "": nothing
	}{
		"as usual":                       {StartOptions{}, ""},
		"a host without a loss":          {StartOptions{Host: "a"}, "when accepting data loss"},
		"a host that is none of its own": {StartOptions{Loss: "today", Host: "c"}, "one of [a b]"},
		"the host that is off":           {StartOptions{Loss: "today", Host: "a", HostsOff: []string{"a"}}, "a can't be off"},
		"the other one may have it":      {StartOptions{Loss: "today", Host: "a"}, "confirm that b is off"},
		"the other one is off":           {StartOptions{Loss: "today", Host: "a", HostsOff: []string{"b"}}, ""},
	} {
		err := c.CheckStart("g", o.StartOptions)
		if (err == nil) != (o.want == "") || err != nil && (!errors.Is(err, errdefs.ErrRefused) || !strings.Contains(err.Error(), o.want)) {
			t.Errorf("%s: %v", name, err)
		}
	}
	if _, err := c.CheckSwitchover(t.Context(), "g"); err != nil {
		t.Errorf("a protected guest can't be switched over: %v", err)
	}
	if _, err := c.CheckBalloon("g", 1); !errors.Is(err, errdefs.ErrRefused) {
		t.Errorf("a guest keeps one byte: %v", err)
	}
	if _, err := c.CheckDump("g", "dump"); !errors.Is(err, errdefs.ErrRefused) {
		t.Errorf("a dump to a relative path: %v", err)
	}
}

// What would be refused is refused when it is only tried, too.
func TestWhatIsOnlyTried(t *testing.T) {
	p := alone(t)
	a1 := raftstate.ProcessID{Host: "a", Incarnation: 1}
	spec := raftstate.Spec{Hosts: []string{"a"}, Kernel: "k", MemoryBytes: 4096, CPUs: 1}
	consensustest.Guest(t, p.Node, "runs", spec, raftstate.Command{Kind: raftstate.Start, By: a1})
	consensustest.Guest(t, p.Node, "waits", spec, raftstate.Command{Kind: raftstate.SetDesired, Desired: raftstate.DesiredRunning})
	c := NewControl(p)
	for name, want := range map[string]string{"runs": "only one host", "waits": "is not running yet"} {
		if _, err := c.CheckProtect(t.Context(), name); !errors.Is(err, errdefs.ErrRefused) || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", name, err)
		}
	}
	if _, err := c.CheckBackup("runs", "/srv/backup", ""); !errors.Is(err, errdefs.ErrRefused) {
		t.Errorf("a backup of a guest without a disk: %v", err)
	}
}

// A switchover is refused where it can be known to fail, or would be undone at once, also when it is only tried.
func TestCheckSwitchover(t *testing.T) {
	p := alone(t)
	a1, b1 := raftstate.ProcessID{Host: "a", Incarnation: 1}, raftstate.ProcessID{Host: "b", Incarnation: 1}
	consensustest.Guest(t, p.Node, "g", raftstate.Spec{Hosts: []string{"a", "b"}, Kernel: "k", MemoryBytes: 4096, CPUs: 1, Nets: []raftstate.NetSpec{{MAC: "52:54:00:00:00:01", Bridge: "lan"}}},
		raftstate.Command{Kind: raftstate.Start, By: a1}, raftstate.Command{Kind: raftstate.Protect, By: a1, Other: b1, Epoch: 1})
	for name, c := range map[string]struct {
		info   peers.HostInfo
		silent error
		want   error
	}{
		"all is well":         {},
		"b is ending":         {info: peers.HostInfo{Leaving: true}, want: errdefs.ErrUnreachable},
		"b is not responding": {silent: errors.New("no route"), want: errdefs.ErrUnreachable},
		"b has no network":    {info: peers.HostInfo{Networks: map[string]diagnosis.Network{"lan": {Bridge: "br0", State: fencing.Lost}}}, want: errdefs.ErrRefused},
		"nor another one's":   {info: peers.HostInfo{Networks: map[string]diagnosis.Network{"dmz": {Bridge: "br1", State: fencing.Lost}}}},
	} {
		p.Evacuation = evacuation.New(evacuation.Deps{
			Config: p.Config, Quarantine: p.Quarantine, Ask: func(context.Context, string) (peers.HostInfo, error) { return c.info, c.silent },
		})
		if _, err := NewControl(p).CheckSwitchover(t.Context(), "g"); !errors.Is(err, c.want) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// A replica's host may leave at once. A host with data that no other has stays, and the error explains what to do
// first.
func TestPlaces(t *testing.T) {
	p := alone(t)
	a1, b1 := raftstate.ProcessID{Host: "a", Incarnation: 1}, raftstate.ProcessID{Host: "b", Incarnation: 1}
	consensustest.Guest(t, p.Node, "g", raftstate.Spec{Hosts: []string{"a", "b"}, Kernel: "k", MemoryBytes: 4096, CPUs: 1},
		raftstate.Command{Kind: raftstate.Start, By: a1}, raftstate.Command{Kind: raftstate.Mark, By: a1}, raftstate.Command{Kind: raftstate.Protect, By: a1, Other: b1, Epoch: 1})
	s := NewRelocator(p)
	for _, c := range []struct {
		hosts []string
		want  string // what is wrong; "": nothing
	}{
		{[]string{"a", "b"}, ""},
		{[]string{"a"}, ""},
		{[]string{"b"}, "Switch over first: `pollux guest switchover g`"},
		{[]string{"a", "c"}, "c is not a member of the cluster"},
		{nil, "refused"},
	} {
		a, err := s.Check(t.Context(), "g", c.hosts)
		if (err == nil) != (c.want == "") || err != nil && (!errors.Is(err, errdefs.ErrRefused) || !strings.Contains(err.Error(), c.want)) {
			t.Errorf("%v: %v", c.hosts, err)
		}
		if err == nil && !slices.Equal(a.Spec.Hosts, c.hosts) {
			t.Errorf("%v: it would have %v", c.hosts, a.Spec.Hosts)
		}
	}
}

// A primary that has accepted the command to release its replica is waited for, whatever else answers meanwhile.
func TestAPrimaryThatIsSlowToLetGo(t *testing.T) {
	a1, b1 := raftstate.ProcessID{Host: "a", Incarnation: 1}, raftstate.ProcessID{Host: "b", Incarnation: 1}
	for name, c := range map[string]struct {
		silent  int   // so many questions find the primary's host too busy to answer
		refusal error // of the replica's host, when it is to end its process
		after   int   // the primary continues alone at this query or command; 0: never
		ends    int   // commands that end the replica
	}{
		"its host misses questions":           {silent: 99, after: 3},
		"it does not know the command":        {silent: 2, after: 4, ends: 1},
		"the replica's host is rid of it too": {refusal: errors.New("this host holds no copy of the guest"), after: 2, ends: 1},
		"the replica's host misses commands":  {refusal: context.DeadlineExceeded, after: 6, ends: 3},
		"it never does":                       {},
	} {
		t.Run(name, func(t *testing.T) {
			p := alone(t)
			consensustest.Guest(t, p.Node, "g", raftstate.Spec{Hosts: []string{"a", "b"}, Kernel: "k", MemoryBytes: 4096, CPUs: 1},
				raftstate.Command{Kind: raftstate.Start, By: a1}, raftstate.Command{Kind: raftstate.Mark, By: a1}, raftstate.Command{Kind: raftstate.Protect, By: a1, Other: b1, Epoch: 1})
			protected, err := p.Node.Find("g")
			if err != nil {
				t.Fatal(err)
			}
			calls, ends := 0, 0
			called := func() {
				if calls++; calls != c.after {
					return
				}
				v, err := p.Node.Propose(t.Context(), raftstate.Command{Kind: raftstate.GoSolo, Guest: "g", Term: protected.Term, ID: "late", By: a1})
				if err == nil {
					err = p.Node.WaitApplied(t.Context(), v.Index)
				}
				if err != nil || !v.Applied {
					t.Errorf("%+v %v", v, err)
				}
			}
			s := NewRelocator(p)
			if s.release, s.limit = time.Millisecond, time.Hour; c.after == 0 {
				s.limit = 20 * time.Millisecond
			}
			s.replicating = func(context.Context, raftstate.Assignment) bool { called(); return calls > c.silent }
			s.send = func(_ context.Context, host string, o dispatch.Request) error {
				if o.Kind == ipc.CommandRelease {
					return nil
				}
				if ends++; host != "b" {
					t.Errorf("%s ends the replica", host)
				}
				called()
				return c.refusal
			}
			switch err := s.releaseReplica(t.Context(), protected); {
			case c.after > 0 && (err != nil || ends != c.ends):
				t.Errorf("%v after %d commands to end the replica, want %d", err, ends, c.ends)
			case c.after == 0 && (!errors.Is(err, errdefs.ErrTimeout) || strings.Contains(err.Error(), "revoke") || ends > 1):
				t.Errorf("%v after %d commands to end the replica; both hosts answer, and none is to be given up", err, ends)
			}
		})
	}
}
