package bench

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/tools/bench/perf"
)

func TestBudgetAsText(t *testing.T) {
	p := &profiled{
		Load: Load{ID: "P2b", Case: "SET"},
		protected: &loadCost{
			budget: perf.Budget{
				{Component: perf.Primary, Name: "frames in and out"}: {All: 25.5, Kernel: 15},
				{Component: perf.Primary, Name: "compression"}:       {All: 6.1},
				{Component: perf.Replica, Name: "applying"}:          {All: 1.6, Kernel: 1.1},
				{Component: perf.Client}:                             {All: 25.6, Kernel: 20},
			},
			kvm: map[string]float64{"exits": 1.25, "halt_exits": 0.1, "mmu_cache_miss": 0.001}, epochs: 0.05, bytes: 812.4,
			requests: 1000, pages: ipc.Sent{Unchanged: 100, Delta: 900, Zero: 5, Whole: 50},
		},
		solo: &loadCost{
			budget: perf.Budget{
				{Component: perf.Primary, Name: "frames in and out"}: {All: 25.7, Kernel: 17.9},
				{Component: perf.Primary, Name: "only alone"}:        {All: 0.2},
				{Component: perf.Client}:                             {All: 25.7},
			},
			kvm: map[string]float64{"exits": 0.9}, requests: 1000,
		},
	}
	var b bytes.Buffer
	p.write(&b)
	golden(t, "budget.txt", b.Bytes())
}

// Rows that need a cluster of their own are measured in a session each. The file has the budgets of all, and none of an earlier run.
func TestBudgetsOfSeveralSessions(t *testing.T) {
	pr := &Profiler{dir: t.TempDir()}
	file, broken := filepath.Join(pr.dir, budgetFile), errors.New("the session has failed")
	writes := func(text string) func() error { return func() error { return os.WriteFile(file, []byte(text), 0o644) } }
	fails := func() error { return broken }
	if err := writes("of yesterday\n")(); err != nil {
		t.Fatal(err)
	}
	err := errors.Join(pr.gather(fails), pr.gather(writes("P11\n")), pr.gather(fails), pr.gather(writes("P4s\n")))
	if got, _ := os.ReadFile(file); string(got) != "P11\n\nP4s\n" || !errors.Is(err, broken) {
		t.Errorf("%q, %v", got, err)
	}
}

func TestProfileNeedsARowThatHasOne(t *testing.T) {
	for only, good := range map[string]bool{"P1": false, "P8": false, "P10": true, "P2a": true, "P2": true, "P3": true, "P6/load": true} {
		if err := (Options{Only: []string{only}, Profile: "there"}).Check(); (err == nil) != good {
			t.Errorf("%s: %v", only, err)
		}
	}
}

// A session would refuse to profile rows that have no profile, and measure none of them.
func TestOnlySessionsWithAProfileAreAskedForIt(t *testing.T) {
	b := &bench{profiler: &Profiler{dir: "there"}}
	for only, asked := range map[string]bool{"P3": true, "P4h": false} {
		group, err := selected([]string{only})
		if args := b.arguments(group); err != nil || slices.Contains(args, "--profile") != asked {
			t.Errorf("%v, %v", args, err)
		}
	}
}
