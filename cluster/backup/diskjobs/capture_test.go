package diskjobs

import (
	"context"
	"errors"
	"testing"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/consensus/consensustest"
	"github.com/pollux-ha/pollux/cluster/events/eventqueue"
	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/cluster/operations"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/taskgroup"
)

func TestOnlyACopyThatStayedCurrentIsKept(t *testing.T) {
	a, b := raftstate.ProcessID{Host: "a", Incarnation: 1}, raftstate.ProcessID{Host: "b", Incarnation: 2}
	from := raftstate.Assignment{Mode: raftstate.Protected, Term: 2, PrimaryTerm: 1, Primary: a, Replica: b}
	for name, c := range map[string]struct {
		to       raftstate.Assignment
		onA, onB bool
	}{
		"no change":                 {from, true, true},
		"mirrored and back":         {raftstate.Assignment{Mode: raftstate.Protected, Term: 4, ModeChanges: 2, PrimaryTerm: 1, Primary: a, Replica: b}, true, true},
		"the replica was dropped":   {raftstate.Assignment{Mode: raftstate.Solo, Term: 3, PrimaryTerm: 1, Primary: a}, true, false},
		"dropped and resynced":      {raftstate.Assignment{Mode: raftstate.Protected, Term: 4, PrimaryTerm: 1, Primary: a, Replica: b}, true, false},
		"the primary was replaced":  {raftstate.Assignment{Mode: raftstate.Solo, Term: 3, PrimaryTerm: 3, Primary: b}, false, false},
		"replaced and primary anew": {raftstate.Assignment{Mode: raftstate.Solo, Term: 5, PrimaryTerm: 5, Primary: a}, false, false},
	} {
		if onA, onB := stayedCurrent(from, c.to, a), stayedCurrent(from, c.to, b); (onA == nil) != c.onA || (onB == nil) != c.onB {
			t.Errorf("%s: %v, %v", name, onA, onB)
		}
	}
}

func TestACopyThatLacksPartOfTheDisksIsDiscarded(t *testing.T) {
	with := func(disks ...raftstate.DiskSpec) raftstate.Assignment {
		return raftstate.Assignment{Guest: "g", Spec: raftstate.Spec{Disks: disks}}
	}
	small, large := raftstate.DiskSpec{SizeBytes: 512}, raftstate.DiskSpec{SizeBytes: 1024}
	set, err := new(Manager).beginSet(t.TempDir(), with(small))
	if err != nil {
		t.Fatal(err)
	}
	defer set.Close()
	if err := errors.Join(set.Resize(0, 512), (&capture{set: set, began: with(small)}).checkDisks(with(small))); err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string][2]raftstate.Assignment{
		"grown":                   {with(small), with(large)},
		"added":                   {with(small), with(small, small)},
		"replaced":                {with(small), with(raftstate.DiskSpec{SizeBytes: 512, Since: 4})},
		"grown as the copy began": {with(large), with(large)},
	} {
		if err := (&capture{set: set, began: c[0]}).checkDisks(c[1]); !errors.Is(err, errDisksChanged) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestOnlyAPlannedBackupGivesWayToARestore(t *testing.T) {
	for _, planned := range []bool{true, false} {
		group := taskgroup.New(t.Context())
		t.Cleanup(group.Wait)
		d := &Manager{deps: Deps{Config: &config.Config{Name: "a"}, Tasks: group, Node: consensustest.SingleNode(t, "a"), Records: eventqueue.New(zap.NewNop())}}
		backup, stop := context.WithCancelCause(t.Context())
		d.jobs = map[string]*job{"g": {Request: Request{Kind: hostinfo.JobBackup, planned: planned}, stop: stop}}
		d.deps.Log = operations.NewLog("a", nil, eventqueue.New(zap.NewNop()), zap.NewNop())
		err := d.begin(t.Context(), Request{Kind: hostinfo.JobRestore, Guest: "g"}, func(context.Context, *job) error { return nil })
		if (err == nil) != planned || (backup.Err() != nil) != planned {
			t.Errorf("planned %v: the restore: %v; the backup: %v", planned, err, context.Cause(backup))
		}
	}
}

func TestACancelledJobEndsAsStopped(t *testing.T) {
	group, noted := taskgroup.New(t.Context()), eventqueue.New(zap.NewNop())
	log := operations.NewLog("a", nil, noted, zap.NewNop())
	d := &Manager{deps: Deps{Config: &config.Config{Name: "a"}, Tasks: group, Node: consensustest.SingleNode(t, "a"), Records: noted, Log: log}, jobs: map[string]*job{}}
	err := d.begin(t.Context(), Request{Kind: hostinfo.JobRestore, Guest: "g"}, func(ctx context.Context, _ *job) error { <-ctx.Done(); return ctx.Err() })
	if err = errors.Join(err, d.cancel(t.Context(), "g", "ada")); err != nil {
		t.Fatal(err)
	}
	group.Wait()
	if all := log.Tasks(); len(all) != 1 || all[0].Outcome != operations.Stopped || all[0].Detail != "by ada" {
		t.Errorf("%+v", all)
	}
}
