package member

import (
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/health/readiness"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
)

// A host that has repeatedly lost another guest gets no new copies. Its good copy is still used rather than leaving a
// guest off, and every member that is asked reports that.
func TestAGuestLeavesForAHostThatIsKeptOut(t *testing.T) {
	t.Parallel()
	a, b, w := trio(t)
	ctx := t.Context()
	w.stop() // it counts
	w.cfg.Flapping = config.Flapping{Faults: 2, Within: config.Duration(time.Hour)}
	w.start()
	w.catchesUp()
	ehr := spec()
	ehr.Hosts = []string{"b", "a"}
	w.make("ehr", ehr, protectedBy("b", "a"))
	w.make("g", spec(), protectedBy("a", "b"))
	for fault := range 2 {
		if fault > 0 {
			b.sees("a holds it again", protectedBy("b", "a"))
			if _, err := b.client.Switchover(ctx, "g", console.SwitchoverRequest{}); err != nil {
				t.Fatal(err)
			}
		}
		if err := syscall.Kill(process(b.sees("a runs it", protectedBy("a", "b")), "a").PID, syscall.SIGKILL); err != nil {
			t.Fatal(err)
		}
	}
	for _, m := range []*machine{a, b, w} {
		m.eventually("a is kept out", func() bool {
			f, err := m.client.Fencing(ctx)
			return err == nil && len(f.KeptOut) == 1 && f.KeptOut[0].Host == "a"
		})
	}
	b.sees("b has it, and reports why it is alone", func(g *console.Guest) bool {
		return runsOn("b")(g) && (g.Mode == raftstate.Protected || strings.Contains(g.Detail, "pollux member reset a")) // a may have been faster than the operation
	})
	if _, err := b.client.Stop(ctx, "g", console.StopRequest{Force: true}); err != nil { // it would keep b from being switched off
		t.Fatal(err)
	}
	w.finds("ehr", "is protected as before", protectedBy("b", "a"))

	w.eventually("b may be switched off", func() bool {
		r, err := w.client.Readiness(ctx)
		return err == nil && slices.ContainsFunc(r.Hosts, func(h readiness.Host) bool { return h.Name == "b" && h.MayEnd && slices.Contains(h.Moves, "ehr") })
	})
	if _, err := w.client.Switchover(ctx, "ehr", console.SwitchoverRequest{DryRun: true}); err != nil {
		t.Errorf("a switchover: %v", err)
	}
	on := console.MaintenanceRequest{On: true, DryRun: true}
	if plan, err := w.client.Maintain(ctx, "b", on); err != nil || !slices.ContainsFunc(plan.Guests, func(f console.GuestFate) bool {
		return f.Guest == "ehr" && strings.HasPrefix(f.Step, "moves to a")
	}) {
		t.Errorf("maintenance of b: %+v %v", plan, err)
	}
	on.DryRun = false
	if _, err := w.client.Maintain(ctx, "b", on); err != nil {
		t.Fatal(err)
	}
	w.finds("ehr", "has left for a", protectedBy("a", "b"))
	if _, err := w.client.Maintain(ctx, "b", console.MaintenanceRequest{}); err != nil {
		t.Fatal(err)
	}
	if _, err := w.client.Switchover(ctx, "ehr", console.SwitchoverRequest{}); err != nil {
		t.Fatal(err)
	}
	w.finds("ehr", "is back", protectedBy("b", "a"))

	outcome := b.shutsDown()["ehr"]
	if is := w.finds("ehr", "is known", func(*console.Guest) bool { return true }); is.Mode == raftstate.Stopped || is.Primary != "a" {
		t.Errorf("b has shut down, and the guest is %s: %s", is.State, outcome)
	}
}

// A guest whose switchover takes too long is not left off with its host: its replica takes over, as at a loss of power.
func TestAGuestThatIsSlowToLeave(t *testing.T) {
	t.Parallel()
	a, _, w := trio(t)
	a.stop()
	a.cfg.Shutdown.Within = config.Duration(time.Second)
	a.start()
	a.catchesUp()
	slow := spec()
	slow.Cmdline = "stays"
	w.make("g", slow, protectedBy("a", "b"))
	a.sees("a knows that it is protected", protectedBy("a", "b"))
	if outcome := a.shutsDown()["g"]; !strings.Contains(outcome, "goes on on b, which has taken it over") {
		t.Errorf("g: %s", outcome)
	}
	w.sees("b runs it", runsOn("b"))
}
