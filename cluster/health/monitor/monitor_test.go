package monitor

import (
	"context"
	"errors"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/consensus/consensustest"
	"github.com/pollux-ha/pollux/cluster/events/eventqueue"
	"github.com/pollux-ha/pollux/cluster/health/diagnosis"
	"github.com/pollux-ha/pollux/cluster/host/sensors"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/operations"
	"github.com/pollux-ha/pollux/cluster/peers"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/cluster/placement/eligibility"
	"github.com/pollux-ha/pollux/cluster/placement/quarantine"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/fencing/edac"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/internal/taskgroup"
	"github.com/pollux-ha/pollux/tests/crash/shim"
)

func TestMain(m *testing.M) {
	shim.KeepInMemory()
	m.Run()
}

// A host that is reported to have too many memory errors is quarantined. The report is in the event log; an invalid one
// is not.
func TestReportedMemoryErrors(t *testing.T) {
	dir, log := t.TempDir(), zap.NewNop()
	node := consensustest.SingleNode(t, "a")
	events := audit.OpenPatient(filepath.Join(dir, "events.jsonl"), "a", audit.Limits{})
	defer events.Close()
	ctx, cancel := context.WithCancel(t.Context())
	group, recorder := taskgroup.New(ctx), eventqueue.New(log)
	defer group.Wait()
	defer cancel()
	monitor := func(role pki.Role, off bool) *Monitor {
		cfg := &config.Config{Name: "a", StateDir: dir, RunDir: dir, Predict: config.Predict{Off: off, CorrectableErrors: 10, UncorrectableErrors: 1, Within: config.Duration(time.Hour)}}
		return New(Deps{
			Config: cfg, Role: role, Log: log, Records: recorder, Tasks: group, Node: node, Operators: operations.NewLog("a", events, recorder, log),
			Quarantine: quarantine.New(quarantine.Deps{Host: "a", Log: log, Records: recorder, Tasks: group, Propose: node.Propose, Out: node.Quarantines, Document: node.Document}),
		})
	}
	host, few := monitor(pki.RoleHost, false), edac.Errors{Module: "DIMM A1", Corrected: 4}
	for name, err := range map[string]error{
		"no module":         host.Report(ctx, edac.Errors{Corrected: 1}, "op"),
		"no errors":         host.Report(ctx, edac.Errors{Module: "DIMM A1"}, "op"),
		"control character": host.Report(ctx, edac.Errors{Module: "DIMM\x1b", Corrected: 1}, "op"),
		"a witness":         monitor(pki.RoleWitness, false).Report(ctx, few, "op"),
		"switched off":      monitor(pki.RoleHost, true).Report(ctx, few, "op"),
	} {
		if !errors.Is(err, errdefs.ErrRefused) {
			t.Errorf("%s: %v", name, err)
		}
	}
	for range 2 {
		if err := host.Report(ctx, few, "op"); err != nil {
			t.Fatal(err)
		}
	}
	if out := node.Quarantines(); len(out) != 0 {
		t.Errorf("kept out after 8 errors of 10: %+v", out)
	}
	if err := host.Report(ctx, few, "op"); err != nil {
		t.Fatal(err)
	}
	for begun := time.Now(); len(node.Quarantines()) == 0; time.Sleep(time.Millisecond) { // a poll, not a wait
		if time.Since(begun) > time.Minute {
			t.Fatal("12 errors, and the host is not kept out")
		}
	}
	if o := node.Quarantines()[0]; o.Host != "a" || o.Kind != raftstate.QuarantineFailing || !strings.Contains(o.Reason, "DIMM A1 (reported)") {
		t.Errorf("%+v", o)
	}
	reports := 0
	for e, err := range audit.Read(filepath.Join(dir, "events.jsonl"), audit.Filter{}) {
		if reports++; err != nil || e.Actor != "op" || e.Detail["what"] != "report memory errors" {
			t.Errorf("the event log has %+v %v", e, err)
		}
	}
	if reports != 3 {
		t.Errorf("the event log has %d reports", reports)
	}
}

// A host needs space for its own directories, and for each disk that its guests write to.
func TestPlaces(t *testing.T) {
	cfg := &config.Config{Name: "a", StateDir: "/state", RunDir: "/run/p"}
	guests := []*raftstate.Assignment{{Guest: "elsewhere", Spec: raftstate.Spec{Hosts: []string{"b", "c"}, Disks: []raftstate.DiskSpec{{}}}}}
	guests = append(guests, &raftstate.Assignment{Guest: "g", Spec: raftstate.Spec{Hosts: []string{"a", "b"}, Disks: []raftstate.DiskSpec{{}, {ReadOnly: true}, {}}}})
	var used []string
	for _, p := range places(cfg, slices.Values(guests)) {
		used = append(used, p.Use)
	}
	if !slices.Equal(used, []string{"state_dir", "run_dir", "guest g", "guest g"}) {
		t.Errorf("%v", used)
	}
	if all := places(cfg, slices.Values(guests[:1])); !slices.Equal(all, []sensors.Place{{Path: "/state", Use: "state_dir"}, {Path: "/run/p", Use: "run_dir"}}) {
		t.Errorf("a witness: %v", all)
	}
}

// A host's condition consists of what it reports about itself and what the cluster has decided about it, and nothing
// about other hosts.
func TestCondition(t *testing.T) {
	free := uint64(7)
	networks, nics := map[string]diagnosis.Network{"lan": {Bridge: "br0"}}, map[string][]diagnosis.NIC{"g": {{Network: "lan"}}}
	info := peers.HostInfo{Name: "b", Networks: networks, NICs: nics, FreeBytes: &free, Processes: []peers.ProcessInfo{
		{Guest: "new"}, {Guest: "full", Status: &ipc.Status{NoRoom: "disk 0"}}, {Guest: "was full", Status: &ipc.Status{LackedRoom: true}},
		{Guest: "slow", Status: &ipc.Status{Facts: []ipc.Fact{{Kind: ipc.FactEvacuate, Text: "stalls", Cause: "stall"}}}},
	}}
	want := diagnosis.Condition{LastResort: true, Networks: networks, NICs: nics, Free: 7, NoSpace: map[string]string{"full": "disk 0"}, LackedSpace: map[string]bool{"was full": true}}
	want.Slow = map[string]diagnosis.Reason{"slow": {Trigger: diagnosis.SlowHost, Cause: raftstate.CauseStall, Why: "stalls"}}
	if got := condition(info, eligibility.Candidate{}); !reflect.DeepEqual(got, want) {
		t.Errorf("%+v", got)
	}
	want.Failing = "its memory"
	if got := condition(info, eligibility.Candidate{Out: []raftstate.Quarantine{{Host: "b", Kind: raftstate.QuarantineFailing, Reason: "its memory"}}}); !reflect.DeepEqual(got, want) {
		t.Errorf("its hardware fails, and it takes guests all the same: %+v", got)
	}
	for name, got := range map[string]diagnosis.Condition{
		"it leaves":      condition(peers.HostInfo{Name: "b", Leaving: true}, eligibility.Candidate{}),
		"it is flapping": condition(peers.HostInfo{Name: "b"}, eligibility.Candidate{Out: []raftstate.Quarantine{{Host: "b", Kind: raftstate.QuarantineFlapping}}}),
	} {
		if !got.Closed || !got.Healthy() {
			t.Errorf("%s: %+v", name, got)
		}
	}
}
