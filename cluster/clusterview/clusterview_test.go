package clusterview

import (
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/health"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/peers"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

func TestDecide(t *testing.T) {
	three := []Member{{Name: "a", Voter: true}, {Name: "b", Voter: true}, {Name: "w", Voter: true, Role: pki.RoleWitness}, {Name: "c"}}
	answer := func(names ...string) map[string]peers.HostInfo {
		all := map[string]peers.HostInfo{}
		for _, n := range names {
			all[n] = peers.HostInfo{}
		}
		return all
	}
	stalled := answer("a", "b", "w")
	stalled["a"] = peers.HostInfo{Stalled: true}
	for _, c := range []struct {
		name      string
		p         ClusterView
		behind    bool // what was decided is not known here yet
		healthy   bool
		tolerates int
		standby   bool
	}{
		{"all is well", ClusterView{Leader: "a", Members: three, Hosts: answer("a", "b", "w", "c")}, false, true, 1, true},
		{"one voter is away", ClusterView{Leader: "a", Members: three, Hosts: answer("a", "w", "c")}, false, true, 0, true},
		{"two are", ClusterView{Leader: "a", Members: three, Hosts: answer("a", "c")}, false, false, 0, true},
		{"no leader", ClusterView{Members: three, Hosts: answer("a", "b", "w")}, false, false, 1, true},
		{"the leader stalls", ClusterView{Leader: "a", Members: three, Hosts: stalled}, false, false, 1, true},
		{"it has just come back", ClusterView{Leader: "a", Members: three, Hosts: answer("a", "b", "w")}, true, false, 1, true},
		{"two voters, who need each other", ClusterView{Leader: "a", Members: []Member{{Name: "a", Voter: true}, {Name: "b", Voter: true}, {Name: "c"}}, Hosts: answer("a", "b")}, false, true, 0, false},
		{"a machine that has just joined", ClusterView{}, true, false, 0, false},
	} {
		p := c.p
		p.Members = append([]Member(nil), p.Members...)
		p.ComputeQuorum(!c.behind)
		standby := false
		for _, m := range p.Members {
			standby = standby || m.Standby
		}
		if q := p.Quorum; q.Healthy != c.healthy || q.Tolerates != c.tolerates || standby != c.standby {
			t.Errorf("%s: %+v, standby %v", c.name, q, standby)
		}
	}
}

// A guest has the processes of its own hosts, and old copies on others.
func TestWhatIsReportedOfAGuest(t *testing.T) {
	now := time.Unix(1e9, 0)
	syncing := &ipc.Status{Role: ipc.RolePrimary, Facts: []ipc.Fact{{Kind: ipc.FactStream, Since: ipc.Timestamp{Time: now.Add(-time.Minute)}}}, SyncDone: 1, SyncTotal: 4}
	reports := IndexReports(map[string]peers.HostInfo{
		"a": {Processes: []peers.ProcessInfo{{Guest: "ehr", Status: syncing}, {Guest: "lab"}}},
		"b": {Processes: []peers.ProcessInfo{{Guest: "ehr", Status: &ipc.Status{Role: ipc.RoleReplica}}}},
		"c": {Processes: []peers.ProcessInfo{{Guest: "ehr"}}, OldCopies: map[string]string{"ehr": "/old"}, Forced: map[string]string{"ehr": "it did not react"}},
	})
	a := raftstate.Assignment{Guest: "ehr", Mode: raftstate.Solo, Primary: raftstate.ProcessID{Host: "a", Incarnation: 1}, Spec: raftstate.Spec{Hosts: []string{"b", "a"}}}
	g := reports.Guest(a, health.Health{})
	if len(g.Processes) != 2 || g.Processes[0].Host != "b" || g.Processes[1].Host != "a" || len(g.OldCopies) != 1 || g.OldCopies[0] != (OldCopy{"c", "/old"}) || g.Forced != "" {
		t.Errorf("%+v", g)
	}
	if f := g.syncProgress(now); f == nil || f.Done != 1 || f.Total != 4 || f.Elapsed != time.Minute {
		t.Errorf("its replica: %+v", f)
	}
	a.Mode, a.Primary = raftstate.Stopped, raftstate.ProcessID{Host: "c"}
	if g := reports.Guest(a, health.Health{}); g.Forced != "it did not react" || g.syncProgress(now) != nil {
		t.Errorf("stopped: %+v", g)
	}
}
