package dispatch

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/cluster/backup/backupjobs"
	"github.com/pollux-ha/pollux/cluster/backup/catalog"
	"github.com/pollux-ha/pollux/cluster/backup/diskjobs"
	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/consensus/consensustest"
	"github.com/pollux-ha/pollux/cluster/drill"
	"github.com/pollux-ha/pollux/cluster/drill/drillrunner"
	"github.com/pollux-ha/pollux/cluster/events/eventqueue"
	"github.com/pollux-ha/pollux/cluster/failover/evacuation"
	"github.com/pollux-ha/pollux/cluster/host/supervisor"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/operations"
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

// Each kind of order that another member passes on is known here, and is in the event log under the member's name. Only hosts obey.
func TestOperationsOfAnotherMember(t *testing.T) {
	dir, log := t.TempDir(), zap.NewNop()
	ctx, cancel := context.WithCancel(t.Context())
	group, noted := taskgroup.New(ctx), eventqueue.New(log)
	cfg := &config.Config{Name: "a", StateDir: dir, RunDir: dir, ReplicationAddresses: []string{"192.0.2.1"}}
	events := audit.OpenPatient(cfg.EventLog(), "a", audit.Limits{})
	written := make(chan struct{})
	go func() {
		defer close(written)
		noted.Run(ctx, events, nil)
	}()
	node := consensustest.SingleNode(t, "a")
	consensustest.Guest(t, node, "g", raftstate.Spec{Hosts: []string{"a"}, Kernel: "k", MemoryBytes: 4096, CPUs: 1}, raftstate.Command{Kind: raftstate.Start, By: raftstate.ProcessID{Host: "a", Incarnation: 1}})
	p := Deps{
		Config: cfg, Role: pki.RoleHost, Node: node, Supervisors: supervisor.New(supervisor.Deps{Config: cfg, Log: log, Tasks: group, Records: noted}),
		Log: operations.NewLog("a", events, noted, log), Signatures: operations.NewSignatures("a", node.SignedBy, noted, log),
	}
	diskJobs := diskjobs.New(diskjobs.Deps{Config: cfg, Tasks: group, Node: node, Supervisors: p.Supervisors, Catalog: catalog.New(catalog.Deps{})})
	p.Backups = backupjobs.New(backupjobs.Deps{DiskJobs: diskJobs, Config: cfg, Node: node, Supervisors: p.Supervisors})
	p.Drills = drillrunner.New(drillrunner.Deps{Config: cfg, Tasks: group, Node: node})
	p.Evacuation = evacuation.New(evacuation.Deps{Config: cfg, Node: node, Supervisors: p.Supervisors})
	dispatcher := New(p)
	give := func(d *Dispatcher, o Request) error {
		body, err := json.Marshal(o)
		if err != nil {
			t.Fatal(err)
		}
		_, err = d.Answer(t.Context(), pki.Peer{Name: "b", Role: pki.RoleWitness}, body)
		return err
	}
	forOperators := []string{StartNow, Stop, Protect, Switchover, Balloon, Drill, StopDrill, ipc.CommandSuspend, ipc.CommandReset, ipc.CommandBackupStop, ipc.CommandExportStop, ipc.CommandRelease}
	kinds := append([]string{Start, BackupSeries, ipc.CommandBackup, ipc.CommandDump, ipc.CommandDamage, ipc.CommandDiskFault, ipc.CommandLinkFault, ipc.CommandProcessFault}, forOperators...)
	for _, kind := range kinds {
		o := Request{Kind: kind, Guest: "g", Operator: "ada", ProcessFault: &ipc.ProcessFault{Kind: ipc.ProcessKilled}, DiskFault: &ipc.DiskFault{}, Drill: &drill.Request{}}
		// The guest is not running, so a command to its process fails.
		if err := give(dispatcher, o); err != nil && strings.Contains(err.Error(), "unknown request") {
			t.Errorf("%s is not known: %v", kind, err)
		}
		if slices.Contains(o.roles(), auth.Operator) != slices.Contains(forOperators, kind) || !errors.Is(give(dispatcher, Request{Kind: kind, Guest: "h"}), errdefs.ErrNoGuest) {
			t.Errorf("%s is for the wrong roles, or for a guest that does not exist", kind)
		}
	}
	if err := give(dispatcher, Request{Kind: "sing", Guest: "g"}); !errors.Is(err, errdefs.ErrRefused) {
		t.Errorf("an unknown operation: %v", err)
	}
	// The guest has moved here, and this host learns of that later than the sender of the operation.
	guest, _ := node.Guest("g")
	moved, soon := Request{Kind: ipc.CommandReset, Guest: "g", Term: guest.Term + 1}, 10*time.Millisecond
	brief, cancelBrief := context.WithTimeout(t.Context(), soon)
	defer cancelBrief()
	if err := dispatcher.waitReady(brief, moved); !errors.Is(err, errdefs.ErrUnreachable) {
		t.Errorf("an operation that arrives before the state it depends on: %v", err)
	}
	if v, err := node.Commit(t.Context(), raftstate.Command{Kind: raftstate.GoSolo, Guest: "g", Term: guest.Term, By: guest.Primary}); err != nil || v.Assignment.Term != moved.Term {
		t.Fatalf("%+v %v", v, err)
	}
	if err := dispatcher.waitReady(t.Context(), moved); err != nil {
		t.Errorf("and after it: %v", err)
	}
	p.Role = pki.RoleWitness
	if err := give(New(p), Request{Kind: Stop, Guest: "g"}); !errors.Is(err, errdefs.ErrNoGuests) {
		t.Errorf("a witness stops a guest: %v", err)
	}
	cancel()
	group.Wait()
	<-written
	events.Close()
	text, err := os.ReadFile(cfg.EventLog())
	if err != nil {
		t.Fatal(err)
	}
	for _, kind := range kinds {
		if !strings.Contains(string(text), `"what":"`+kind+`"`) {
			t.Errorf("the event log does not have %s", kind)
		}
	}
	if by := `"actor":"` + auth.MemberPrefix + `b"`; !strings.Contains(string(text), by) || !strings.Contains(string(text), `"operator":"ada"`) {
		t.Errorf("the event log does not record who requested the operations:\n%s", text)
	}
}
