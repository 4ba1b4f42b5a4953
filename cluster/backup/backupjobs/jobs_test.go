package backupjobs

import (
	"context"
	"errors"
	"os"
	"strings"
	"testing"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/backup/backupplan"
	"github.com/pollux-ha/pollux/cluster/backup/catalog"
	"github.com/pollux-ha/pollux/cluster/backup/diskjobs"
	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/consensus/consensustest"
	"github.com/pollux-ha/pollux/cluster/events/eventqueue"
	"github.com/pollux-ha/pollux/cluster/host/supervisor"
	"github.com/pollux-ha/pollux/cluster/operations"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/taskgroup"
	"github.com/pollux-ha/pollux/tests/crash/shim"
)

func TestMain(m *testing.M) {
	shim.KeepInMemory()
	m.Run()
}

// A host that comes back after days automatically attempts the missed backups. Package member tests how real daemons
// handle an attempt.
func TestWhatWasMissedIsTried(t *testing.T) {
	node, ctx := consensustest.SingleNode(t, "a"), t.Context()
	group := taskgroup.New(ctx)
	t.Cleanup(group.Wait)
	j := New(Deps{Config: &config.Config{Name: "a"}, Log: zap.NewNop(), Tasks: group, Node: node, Supervisors: new(supervisor.Host), DiskJobs: new(diskjobs.Manager), Catalog: catalog.New(catalog.Deps{Config: &config.Config{Name: "a"}, Node: node}), Records: eventqueue.New(zap.NewNop())})
	j.deps.Operators = operations.NewLog("a", nil, eventqueue.New(zap.NewNop()), zap.NewNop())
	plan := func(guest string, age time.Duration) *raftstate.Assignment {
		consensustest.Guest(t, node, guest, raftstate.Spec{Hosts: []string{"a"}, Kernel: "k", MemoryBytes: 4096, CPUs: 1}, raftstate.Command{Kind: raftstate.Start, By: raftstate.ProcessID{Host: "a", Incarnation: 1}})
		a, _ := node.Guest(guest)
		p, err := backupplan.Plan{Directory: t.TempDir() + "/unmounted", When: "daily " + time.Now().UTC().Add(12*time.Hour).Format("15:04")}.Complete()
		if err == nil {
			err = node.Post(ctx, node.Document(backupplan.PlanKind, guest), backupplan.Posted{Plan: p, Created: a.Created, Since: time.Now().Add(-age)}, "")
		}
		if err != nil {
			t.Fatal(err)
		}
		return &a
	}
	fresh, missed := plan("fresh", 0), plan("missed", 72*time.Hour)
	j.StartDue(ctx)
	group.Wait()
	if s := j.State(missed); s.Claim != nil || s.Failure == nil || !strings.Contains(s.Failure.Error, "/unmounted") || !s.Status(time.Now(), nil).Overdue {
		t.Errorf("%+v", s.Record)
	}
	if s := j.State(fresh); !s.Round.IsZero() {
		t.Errorf("before its time: %+v", s.Record)
	}
	// An attempt whose claim the record does not have is given up: another host may be making that backup.
	var why error
	j.planned["fresh"] = &attempt{claim: backupplan.Claim{Host: "a"}, cancel: func(cause error) { why = cause }}
	if j.StartDue(ctx); !errors.Is(why, errClaimLost) {
		t.Errorf("without its claim: %v", why)
	}
	if err := j.Forget(ctx, "missed"); err != nil || len(j.guests()) != 1 {
		t.Errorf("left are %v, %v", j.guests(), err)
	}
}

func TestAHungFileSystemBlocksNoCaller(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	_, err := taskgroup.UnlessHung(ctx, func() (int, error) {
		cancel()
		<-t.Context().Done()
		return 0, nil
	})
	if err == nil {
		t.Error("it is done")
	}
}

// The plan's directory was a mount point, and is an ordinary directory now.
func TestNoBackupIntoAnUnmountedDirectory(t *testing.T) {
	dir, err := os.MkdirTemp("/var/tmp", "pollux-mount") // where hosts let people write
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(dir)
	node, ctx := consensustest.SingleNode(t, "a"), t.Context()
	j := New(Deps{Config: &config.Config{Name: "a"}, Node: node, Catalog: catalog.New(catalog.Deps{Node: node})})
	consensustest.Guest(t, node, "g", raftstate.Spec{Hosts: []string{"a"}, Kernel: "k", MemoryBytes: 4096, CPUs: 1})
	a, _ := node.Guest("g")
	if err := j.update(ctx, &a, func(s *backupplan.State) error { s.SetMount("a", dir); return nil }); err != nil {
		t.Fatal(err)
	}
	_, err = (&attempt{Jobs: j, guest: a, plan: backupplan.Posted{Plan: backupplan.Plan{Directory: dir}}, claim: backupplan.Claim{Host: "a"}}).makeBackup(ctx)
	if err == nil || !strings.Contains(err.Error(), "nothing is mounted at "+dir) {
		t.Errorf("the backup: %v", err)
	}
	if err := j.recordMounts(ctx, &a, dir); err != nil || j.State(&a).Mounts["a"] != j.localMount(ctx, "/var/tmp") {
		t.Errorf("after the plan was set again: %v, %v", j.State(&a).Mounts, err)
	}
}
