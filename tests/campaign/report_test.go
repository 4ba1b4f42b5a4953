package campaign

import (
	"bytes"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/tools/lincheck"
)

func TestReport(t *testing.T) {
	r := &Report{}
	if r.Good() {
		t.Error("a campaign in which nothing happened is good")
	}
	for i, gap := range []float64{300, 100, 200} {
		r.add(&Outcome{Number: i + 1, Incidents: []Incident{{Power, Primary}}, PrimaryBefore: "a", PrimaryAfter: "b", GapMs: gap})
	}
	r.add(&Outcome{Incidents: []Incident{{Switchover, Guest}}, PrimaryBefore: "b", PrimaryAfter: "a", GapMs: 10})
	r.add(&Outcome{Incidents: []Incident{{Daemon, Witness}, {Process, Replica}}, PrimaryBefore: "a", PrimaryAfter: "a", GapMs: 50})
	if g := r.Failovers; g.Count != 3 || g.P50 != 200 || g.P90 != 300 || g.Max != 300 || r.Switchovers.Count != 1 {
		t.Errorf("%+v, %+v", r.Failovers, r.Switchovers)
	}
	good := &windowResult{Report: lincheck.Report{Operations: 10, Acknowledged: 5, Linearizable: lincheck.Linearizable}}
	if found := r.count(good, nil, false); found != nil || !r.Good() || r.AtOnce != 1 || r.Requests != 10 {
		t.Errorf("%v, %+v", found, r)
	}
	for name, spoil := range map[string]func(*Report) []string{
		"split":     func(r *Report) []string { return r.count(good, nil, true) },
		"lost":      func(r *Report) []string { return r.count(good, []string{"key"}, false) },
		"undecided": func(r *Report) []string { return r.count(&windowResult{}, nil, false) },
		"reset": func(r *Report) []string {
			j := *good
			j.resets = 1
			return r.count(&j, nil, false)
		},
		"failed": func(r *Report) []string {
			r.add(&Outcome{Incidents: []Incident{{Power, Primary}}, Error: "not protected again"})
			return []string{"not protected again"}
		},
	} {
		bad := *r
		if found := spoil(&bad); len(found) == 0 || bad.Good() {
			t.Errorf("%s: %v", name, found)
		}
	}
	if p := r.Kinds[Power]; p.Injected != 4 || p.Survived != 3 {
		t.Errorf("power: %+v", p)
	}
	var out bytes.Buffer
	r.WriteText(&out)
	for _, want := range []string{"power", "3 takeovers", "200 ms (p50)", "0 split"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("the text lacks %q:\n%s", want, &out)
		}
	}
}

func TestMostChanges(t *testing.T) {
	for _, c := range []struct {
		terms   int
		planned bool
		most    int
	}{
		{0, false, 0}, {0, true, 0},
		{2, false, 1}, // a failover, and protected again
		{4, false, 2}, // there and back
		{1, true, 1},  // a switchover
		{3, true, 3},
	} {
		if got := mostChanges(c.terms, c.planned); got != c.most {
			t.Errorf("%d terms, planned %v: %d changes, want %d", c.terms, c.planned, got, c.most)
		}
	}
}

// Only the process that the assignment names is the guest's; another one may be on its way out.
func TestProcessOf(t *testing.T) {
	g := &console.Guest{
		Primary: "a", Replica: "b",
		Assignment: raftstate.Assignment{Primary: raftstate.ProcessID{Host: "a", Incarnation: 0x1f}, Replica: raftstate.ProcessID{Host: "b", Incarnation: 2}},
		Processes: []console.Process{
			{Host: "a", Incarnation: "0000000000000002", PID: 1}, {Host: "a", Incarnation: "000000000000001f", PID: 2},
			{Host: "b", Incarnation: "0000000000000002", PID: 3},
		},
	}
	if pid, err := processOf(g, "a"); err != nil || pid != 2 {
		t.Errorf("primary: %d, %v", pid, err)
	}
	if pid, err := processOf(g, "b"); err != nil || pid != 3 {
		t.Errorf("replica: %d, %v", pid, err)
	}
	g.Processes = g.Processes[:1]
	if _, err := processOf(g, "a"); err == nil {
		t.Error("a process of another incarnation counts")
	}
}
