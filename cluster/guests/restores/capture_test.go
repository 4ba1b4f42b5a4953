package restores

import (
	"context"
	"errors"
	"testing"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/consensus/consensustest"
	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/cluster/operators"
	"github.com/pollux-ha/pollux/cluster/operators/records"
	"github.com/pollux-ha/pollux/cluster/pact"
	"github.com/pollux-ha/pollux/internal/base/tasks"
)

func TestOnlyACopyThatStayedCurrentIsKept(t *testing.T) {
	a, b := pact.Party{Host: "a", Incarnation: 1}, pact.Party{Host: "b", Incarnation: 2}
	from := pact.Assignment{Mode: pact.Protected, Term: 2, Tenure: 1, Primary: a, Replica: b}
	for name, c := range map[string]struct {
		to       pact.Assignment
		onA, onB bool
	}{
		"no change":                 {from, true, true},
		"mirrored and back":         {pact.Assignment{Mode: pact.Protected, Term: 4, ModeChanges: 2, Tenure: 1, Primary: a, Replica: b}, true, true},
		"the replica was dropped":   {pact.Assignment{Mode: pact.Solo, Term: 3, Tenure: 1, Primary: a}, true, false},
		"dropped and filled again":  {pact.Assignment{Mode: pact.Protected, Term: 4, Tenure: 1, Primary: a, Replica: b}, true, false},
		"the primary was replaced":  {pact.Assignment{Mode: pact.Solo, Term: 3, Tenure: 3, Primary: b}, false, false},
		"replaced and primary anew": {pact.Assignment{Mode: pact.Solo, Term: 5, Tenure: 5, Primary: a}, false, false},
	} {
		if onA, onB := stayedCurrent(from, c.to, a), stayedCurrent(from, c.to, b); (onA == nil) != c.onA || (onB == nil) != c.onB {
			t.Errorf("%s: %v, %v", name, onA, onB)
		}
	}
}

func TestACopyThatLacksPartOfTheDisksIsDiscarded(t *testing.T) {
	with := func(disks ...pact.DiskSpec) pact.Assignment {
		return pact.Assignment{Guest: "g", Spec: pact.Spec{Disks: disks}}
	}
	small, large := pact.DiskSpec{SizeBytes: 512}, pact.DiskSpec{SizeBytes: 1024}
	set, err := new(Desk).beginSet(t.TempDir(), with(small))
	if err != nil {
		t.Fatal(err)
	}
	defer set.Close()
	if err := errors.Join(set.Resize(0, 512), (&capture{set: set, began: with(small)}).checkDisks(with(small))); err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string][2]pact.Assignment{
		"grown":                   {with(small), with(large)},
		"added":                   {with(small), with(small, small)},
		"replaced":                {with(small), with(pact.DiskSpec{SizeBytes: 512, Since: 4})},
		"grown as the copy began": {with(large), with(large)},
	} {
		if err := (&capture{set: set, began: c[0]}).checkDisks(c[1]); !errors.Is(err, errDisksChanged) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestOnlyAPlannedBackupGivesWayToARestore(t *testing.T) {
	for _, planned := range []bool{true, false} {
		group := tasks.New(t.Context())
		t.Cleanup(group.Wait)
		d := &Desk{p: Parts{Config: &config.Config{Name: "a"}, Tasks: group, Node: consensustest.Alone(t, "a"), Records: records.New(zap.NewNop())}}
		backup, stop := context.WithCancelCause(t.Context())
		d.jobs = map[string]*job{"g": {Order: Order{Kind: hostinfo.JobBackup, planned: planned}, stop: stop}}
		d.p.Log = operators.NewLog("a", nil, records.New(zap.NewNop()), zap.NewNop())
		err := d.begin(t.Context(), Order{Kind: hostinfo.JobRestore, Guest: "g"}, func(context.Context, *job) error { return nil })
		if (err == nil) != planned || (backup.Err() != nil) != planned {
			t.Errorf("planned %v: the restore: %v; the backup: %v", planned, err, context.Cause(backup))
		}
	}
}

func TestACancelledJobEndsAsStopped(t *testing.T) {
	group, noted := tasks.New(t.Context()), records.New(zap.NewNop())
	log := operators.NewLog("a", nil, noted, zap.NewNop())
	d := &Desk{p: Parts{Config: &config.Config{Name: "a"}, Tasks: group, Node: consensustest.Alone(t, "a"), Records: noted, Log: log}, jobs: map[string]*job{}}
	err := d.begin(t.Context(), Order{Kind: hostinfo.JobRestore, Guest: "g"}, func(ctx context.Context, _ *job) error { <-ctx.Done(); return ctx.Err() })
	if err = errors.Join(err, d.cancel(t.Context(), "g", "ada")); err != nil {
		t.Fatal(err)
	}
	group.Wait()
	if all := log.Tasks(); len(all) != 1 || all[0].Outcome != operators.Stopped || all[0].Detail != "by ada" {
		t.Errorf("%+v", all)
	}
}
