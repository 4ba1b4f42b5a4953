package member

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/consensus"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
)

func TestMayRecover(t *testing.T) {
	r := consensus.LogSummary{Last: 100, LastTerm: 7}
	for _, v := range []struct {
		name  string
		votes bool
	}{{"a", true}, {"b", true}, {"w", true}, {"s", false}} {
		r.Servers = append(r.Servers, consensus.Voter{Name: v.name, Voter: v.votes})
		r.Members = append(r.Members, consensus.Member{Name: v.name})
	}
	there := func(last, term uint64, names ...string) map[string]consensus.Status {
		all := map[string]consensus.Status{}
		for _, n := range names {
			all[n] = consensus.Status{Last: last, LastTerm: term}
		}
		return all
	}
	for _, c := range []struct {
		what    string
		answers map[string]consensus.Status
		lost    string
		refused string // part of the reason; "": it is not
	}{
		{"all others are lost", nil, "a w s", ""},
		{"who stands by is there", there(100, 7, "s"), "a w", ""},
		{"a majority is there", there(100, 7, "a"), "w", "which is a quorum"},
		{"a voter is silent, and not named", nil, "a s", "w is not responding"},
		{"who stands by is silent, and not named", nil, "a w", "s is not responding"},
		{"no member is named", nil, "", "is not responding"},
		{"one that answers is named", there(100, 7, "s"), "a w s", "s is responding"},
		{"a non-member", nil, "a w s x", "no member"},
		{"this machine", nil, "a w s b", "is this machine"},
		{"another log is longer", there(101, 7, "s"), "a w", "s has a newer log"},
		{"another log is of a later term", there(50, 8, "s"), "a w", "s has a newer log"},
		{"another log is longer, and older", there(200, 6, "s"), "a w", ""},
		{"one that answers has a leader", map[string]consensus.Status{"s": {Leader: "a"}}, "a w", "a is the leader"},
		{"a member that answers has not learned that this machine no longer leads", map[string]consensus.Status{"s": {Leader: "b"}}, "a w", ""},
		{"one answers that joined later", there(1, 1, "n"), "a w s", "and is not in its log"},
	} {
		err := checkRecoverable(r, c.answers, "b", strings.Fields(c.lost))
		if (err == nil) != (c.refused == "") || err != nil && !strings.Contains(err.Error(), c.refused) {
			t.Errorf("%s: %v, want %q", c.what, err, c.refused)
		}
	}
}

// A host and the witness are lost, as far as the operator can see. The other host goes on alone. The lost host was only
// cut off, and still runs the guest: when it is back it ends that, and the copy takes over.
func TestARecoveredClusterAndALostHost(t *testing.T) {
	t.Parallel()
	a, b, w := trio(t)
	ctx := t.Context()
	if _, err := a.client.Create(ctx, console.CreateRequest{Name: "g", Spec: spec(), Start: true}); err != nil {
		t.Fatal(err)
	}
	pid := process(b.sees("protected", protectedBy("a", "b")), "a").PID
	recoverRequest := RecoverOrder{Lost: []string{"a", "w"}, Loss: "a fire", Operator: "op"}
	if _, err := Recover(ctx, b.cfg, recoverRequest); err == nil || !strings.Contains(err.Error(), "must not be running") {
		t.Errorf("beside a daemon: %v", err)
	}
	b.stop()
	if _, err := Recover(ctx, b.cfg, recoverRequest); err == nil || !strings.Contains(err.Error(), "which is a quorum") {
		t.Errorf("while all are there: %v", err)
	}
	a.stop()
	w.stop()
	r, err := Recover(ctx, b.cfg, recoverRequest)
	if err != nil {
		t.Fatal(err)
	}
	if !slices.Equal(r.Powered, []string{"a", "w"}) {
		t.Errorf("the daemons are off, the machine is not: %v", r.Powered)
	}
	if len(r.Guests) != 1 || r.Guests[0].Mode != raftstate.Protected || !strings.Contains(r.Guests[0].Next, "b takes over") {
		t.Errorf("%+v", r)
	}
	b.start()
	b.eventually("b decides alone", func() bool {
		s, err := b.client.Status(ctx)
		return err == nil && s.Quorum.Healthy && s.Quorum.Voters == 1 && len(s.Members) == 1
	})
	events, err := b.client.Events(ctx, 1000, "")
	if err != nil || !slices.ContainsFunc(events, func(e console.Event) bool {
		return e.Kind == string(audit.Operator) && e.Actor == "op" && e.Detail["accepted_loss"] == "a fire"
	}) {
		t.Errorf("the operation is not in the event log: %v", err)
	}
	if syscall.Kill(pid, 0) != nil {
		t.Fatal("the guest has ended before its time")
	}
	for _, m := range []*machine{a, w} {
		m.start()
		m.eventually("it reports that an operator recovered the cluster without it", func() bool {
			s, err := m.client.Status(ctx)
			return err == nil && strings.Contains(s.Apart, "recovered the cluster without "+m.cfg.Name)
		})
		if _, err := m.client.Start(ctx, "g", console.StartRequest{}); !isCode(err, console.CodeRefused) {
			t.Errorf("%s accepts operations: %v", m.cfg.Name, err)
		}
	}
	if runningGuests(a) != 0 {
		t.Error("the guest runs on the lost host still")
	}
	b.sees("the copy has taken over", func(g *console.Guest) bool { return g.Mode == raftstate.Solo && g.Primary == "b" })
}

// However many guests there are, each is in the event log before the operation is carried out.
func TestRecoveryOfManyGuestsIsRecorded(t *testing.T) {
	long := strings.Repeat("x", 59)
	for _, n := range []int{0, 1, guestsPerEvent, 10_000} {
		var all []raftstate.Assignment
		for i := range n {
			a := raftstate.Assignment{Guest: fmt.Sprintf("%04d%s", i, long), Mode: raftstate.Protected, Primary: raftstate.ProcessID{Host: "a" + long}, Replica: raftstate.ProcessID{Host: "b" + long}}
			a.Spec.Hosts = []string{a.Primary.Host, a.Replica.Host}
			all = append(all, a)
		}
		path := filepath.Join(t.TempDir(), "events.jsonl")
		log, err := audit.Open(path, "b")
		if err != nil {
			t.Fatal(err)
		}
		if err := logRecovery(t.Context(), log, "op", map[string]any{"what": "go on"}, affectedGuests(all, []string{"a" + long})); err != nil {
			t.Fatalf("%d guests: %v", n, err)
		}
		if err := log.Close(); err != nil {
			t.Fatal(err)
		}
		events, guests := 0, 0
		for e, err := range audit.Read(path, audit.Filter{}) {
			if err != nil {
				t.Fatal(err)
			}
			events++
			list, _ := e.Detail["guests"].([]any)
			guests += len(list)
		}
		if guests != n || events != max(1, (n+guestsPerEvent-1)/guestsPerEvent) {
			t.Errorf("%d guests: %d in %d events", n, guests, events)
		}
	}
}
