package member

import (
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
)

// All guests leave a host in maintenance. It gets none until maintenance ends, even after a restart, and no guest is
// left without a good copy.
func TestMaintenance(t *testing.T) {
	t.Parallel()
	a, b, w := trio(t)
	ctx := t.Context()
	w.make("g", spec(), protectedBy("a", "b"))
	w.make("other", spec(), protectedBy("a", "b"))
	on := console.MaintenanceRequest{On: true, Note: "new fans", Operator: "ada"}

	plan, err := w.client.Maintain(ctx, "a", console.MaintenanceRequest{On: true, DryRun: true})
	if err != nil || len(plan.Guests) != 2 || !strings.Contains(plan.Guests[0].Step, "moves to b") || !plan.Guests[0].Alone {
		t.Errorf("dry run: %+v %v", plan, err)
	}
	if s, err := w.client.Status(ctx); err != nil || strings.Contains(strings.Join(s.Alarms, "\n"), "maintenance") {
		t.Errorf("after a dry run: %q %v", s.Alarms, err)
	}
	if _, err := w.client.Maintain(ctx, "a", on); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"g", "other"} {
		// The host keeps its copies until it is switched off.
		w.finds(name, "has left", protectedBy("b", "a"))
	}
	if !strings.Contains(w.alarms(), "a is in maintenance, by ada (new fans); once it is done: `pollux host maintenance off a`") {
		t.Errorf("no alarm reminds of it: %s", w.alarms())
	}
	for what, err := range map[string]error{
		"a switchover to it":       second(w.client.Switchover(ctx, "g", console.SwitchoverRequest{})),
		"maintenance of the other": second(w.client.Maintain(ctx, "b", on)),
		"maintenance of a witness": second(w.client.Maintain(ctx, "w", on)),
	} {
		if !isCode(err, console.CodeRefused) {
			t.Errorf("%s: %v", what, err)
		}
	}
	if _, err := w.client.Maintain(ctx, "nobody", on); !isCode(err, console.CodeRefused) {
		t.Errorf("a host that there is not: %v", err)
	}

	// It is switched off, and comes back while the work goes on.
	a.stop()
	killAll(a)
	w.finds("g", "is alone", func(g *console.Guest) bool { return g.Mode == raftstate.Solo && g.Primary == "b" })
	if _, err := w.client.Maintain(ctx, "b", on); !isCode(err, console.CodeRefused) || !strings.Contains(err.Error(), "a is not responding") {
		t.Errorf("maintenance of the last host: %v", err)
	}
	a.start()
	a.catchesUp()
	for _, name := range []string{"g", "other"} {
		w.finds(name, "has its copy again", protectedBy("b", "a"))
	}
	if _, err := w.client.Maintain(ctx, "b", on); !isCode(err, console.CodeRefused) || !strings.Contains(err.Error(), "a is in maintenance") {
		t.Errorf("maintenance of the only host that may run guests: %v", err)
	}

	if _, err := b.client.Maintain(ctx, "a", console.MaintenanceRequest{Operator: "ada"}); err != nil {
		t.Fatal(err)
	}
	if _, err := w.client.Maintain(ctx, "a", console.MaintenanceRequest{}); !isCode(err, console.CodeRefused) {
		t.Errorf("ended twice: %v", err)
	}

	// Then it is the other one's turn, and the first one's again.
	for _, turn := range [][2]string{{"b", "a"}, {"a", "b"}} {
		if _, err := w.client.Maintain(ctx, turn[0], on); err != nil {
			t.Fatal(err)
		}
		for _, name := range []string{"g", "other"} {
			w.finds(name, "has left "+turn[0], protectedBy(turn[1], turn[0]))
		}
		if _, err := w.client.Maintain(ctx, turn[0], console.MaintenanceRequest{}); err != nil {
			t.Fatal(err)
		}
	}
}

// A replica moves on to a third host, where the guest has one.
func TestMaintenanceWithAThirdHost(t *testing.T) {
	t.Parallel()
	a, b, w := trio(t)
	c := joinAs(t, a, "c", "host")
	three := spec()
	three.Hosts = []string{"a", "b", "c"}
	for _, m := range []*machine{a, b, c, w} {
		m.eventually("all know all", func() bool {
			s, err := m.client.Status(t.Context())
			return err == nil && s.Quorum.Healthy && alive(s) == 4
		})
	}
	w.make("g", three, protectedBy("a", "b"))
	m, err := w.client.Maintain(t.Context(), "b", console.MaintenanceRequest{On: true})
	if err != nil || len(m.Guests) != 1 || m.Guests[0].Alone || !m.Guests[0].ReplicaMoves || !strings.Contains(m.Guests[0].Step, "stays on a, and gets a replica on c") {
		t.Fatalf("%+v %v", m, err)
	}
	w.sees("another replica", protectedBy("a", "c"))
}

func second[T any](_ T, err error) error { return err }
