package orders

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
	"github.com/pollux-ha/pollux/cluster/access"
	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/consensus/consensustest"
	"github.com/pollux-ha/pollux/cluster/guests/backupjobs"
	"github.com/pollux-ha/pollux/cluster/guests/catalog"
	"github.com/pollux-ha/pollux/cluster/guests/drills"
	"github.com/pollux-ha/pollux/cluster/guests/evacuation"
	"github.com/pollux-ha/pollux/cluster/guests/restores"
	"github.com/pollux-ha/pollux/cluster/host/keeper"
	"github.com/pollux-ha/pollux/cluster/judge/drill"
	"github.com/pollux-ha/pollux/cluster/link"
	"github.com/pollux-ha/pollux/cluster/operators"
	"github.com/pollux-ha/pollux/cluster/operators/records"
	"github.com/pollux-ha/pollux/cluster/pact"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/internal/base/refusal"
	"github.com/pollux-ha/pollux/internal/base/tasks"
	"github.com/pollux-ha/pollux/tests/crash/shim"
)

func TestMain(m *testing.M) {
	shim.KeepInMemory()
	m.Run()
}

// Each kind of order that another member passes on is known here, and is in the event log under the member's name. Only hosts obey.
func TestOrdersOfAnotherMember(t *testing.T) {
	dir, log := t.TempDir(), zap.NewNop()
	ctx, cancel := context.WithCancel(t.Context())
	group, noted := tasks.New(ctx), records.New(log)
	cfg := &config.Config{Name: "a", StateDir: dir, RunDir: dir, ReplicationAddresses: []string{"192.0.2.1"}}
	events := audit.OpenPatient(cfg.EventLog(), "a", audit.Limits{})
	written := make(chan struct{})
	go func() {
		defer close(written)
		noted.Run(ctx, events, nil)
	}()
	node := consensustest.Alone(t, "a")
	consensustest.Guest(t, node, "g", pact.Spec{Hosts: []string{"a"}, Kernel: "k", MemoryBytes: 4096, CPUs: 1}, pact.Command{Kind: pact.Start, By: pact.Party{Host: "a", Incarnation: 1}})
	p := Parts{
		Config: cfg, Role: pki.RoleHost, Node: node, Keepers: keeper.New(keeper.Parts{Config: cfg, Log: log, Tasks: group, Records: noted}),
		Log: operators.NewLog("a", events, noted, log), Signatures: operators.NewSignatures("a", node.SignedBy, noted, log),
	}
	diskJobs := restores.New(restores.Parts{Config: cfg, Tasks: group, Node: node, Keepers: p.Keepers, Catalog: catalog.New(catalog.Parts{})})
	p.Backups = backupjobs.New(backupjobs.Parts{Desk: diskJobs, Config: cfg, Node: node, Keepers: p.Keepers})
	p.Drills = drills.New(drills.Parts{Config: cfg, Tasks: group, Node: node})
	p.Evacuation = evacuation.New(evacuation.Parts{Config: cfg, Node: node, Keepers: p.Keepers})
	desk := New(p)
	give := func(d *Desk, o Order) error {
		body, err := json.Marshal(o)
		if err != nil {
			t.Fatal(err)
		}
		_, err = d.Answer(t.Context(), pki.Peer{Name: "b", Role: pki.RoleWitness}, body)
		return err
	}
	forOperators := []string{StartNow, Stop, Protect, Switchover, Balloon, Drill, StopDrill, link.OrderSuspend, link.OrderReset, link.OrderBackupStop, link.OrderExportStop, link.OrderRelease}
	kinds := append([]string{Start, BackupSeries, link.OrderBackup, link.OrderDump, link.OrderDamage, link.OrderDiskFault, link.OrderLinkFault, link.OrderProcessFault}, forOperators...)
	for _, kind := range kinds {
		o := Order{Kind: kind, Guest: "g", Operator: "ada", ProcessFault: &link.ProcessFault{Kind: link.ProcessKilled}, DiskFault: &link.DiskFault{}, Drill: &drill.Request{}}
		// Nobody runs the guest, so that an order to its process fails.
		if err := give(desk, o); err != nil && strings.Contains(err.Error(), "unknown request") {
			t.Errorf("%s is not known: %v", kind, err)
		}
		if slices.Contains(o.roles(), access.Operator) != slices.Contains(forOperators, kind) || !errors.Is(give(desk, Order{Kind: kind, Guest: "h"}), refusal.ErrNoGuest) {
			t.Errorf("%s is for the wrong roles, or for a guest that does not exist", kind)
		}
	}
	if err := give(desk, Order{Kind: "sing", Guest: "g"}); !errors.Is(err, refusal.ErrRefused) {
		t.Errorf("an order that does not exist: %v", err)
	}
	// The guest has moved here, and this host learns of it later than who gives the order.
	guest, _ := node.Guest("g")
	moved, soon := Order{Kind: link.OrderReset, Guest: "g", Term: guest.Term + 1}, 10*time.Millisecond
	brief, cancelBrief := context.WithTimeout(t.Context(), soon)
	defer cancelBrief()
	if err := desk.ready(brief, moved); !errors.Is(err, refusal.ErrUnreachable) {
		t.Errorf("an order that comes before what it rests on: %v", err)
	}
	if v, err := node.Commit(t.Context(), pact.Command{Kind: pact.GoSolo, Guest: "g", Term: guest.Term, By: guest.Primary}); err != nil || v.Assignment.Term != moved.Term {
		t.Fatalf("%+v %v", v, err)
	}
	if err := desk.ready(t.Context(), moved); err != nil {
		t.Errorf("and after it: %v", err)
	}
	p.Role = pki.RoleWitness
	if err := give(New(p), Order{Kind: Stop, Guest: "g"}); !errors.Is(err, refusal.ErrNoGuests) {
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
	if by := `"actor":"` + access.MemberPrefix + `b"`; !strings.Contains(string(text), by) || !strings.Contains(string(text), `"operator":"ada"`) {
		t.Errorf("the event log does not say who has given the orders:\n%s", text)
	}
}
