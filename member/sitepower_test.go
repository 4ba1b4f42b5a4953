package member

import (
	"strings"
	"syscall"
	"testing"

	"github.com/pollux-ha/pollux/cluster/health"
	"github.com/pollux-ha/pollux/console"
)

// losePower ends the guest's processes at once, and the daemons of their hosts.
func losePower(t *testing.T, g *console.Guest, hosts ...*machine) {
	t.Helper()
	for _, sig := range []syscall.Signal{syscall.SIGSTOP, syscall.SIGKILL} { // stopped first, so that no replica takes over
		for _, p := range g.Processes {
			if err := syscall.Kill(p.PID, sig); err != nil {
				t.Fatal(err)
			}
		}
		for _, m := range hosts {
			m.stop()
		}
	}
}

func reason(g *console.Guest, code, host string) bool {
	for _, r := range g.Reasons {
		if r.Code == code && r.Host == host {
			return true
		}
	}
	return false
}

// A site loses its power, and one host after the other comes back.
func TestASiteLosesItsPower(t *testing.T) {
	t.Parallel()
	a, b, w := trio(t)
	ctx := t.Context()
	if _, err := a.client.Create(ctx, console.CreateRequest{Name: "g", Spec: spec(), Start: true}); err != nil {
		t.Fatal(err)
	}
	losePower(t, b.sees("protected", protectedBy("a", "b")), a, b)

	// The replica's host has no right to the guest, and reports which host ran it and what would start it here.
	b.start()
	for _, m := range []*machine{b, w} {
		m.sees("nobody runs it", func(g *console.Guest) bool {
			return g.State == health.Down && reason(g, health.NotRunning, "a") && reason(g, health.NotRunning, "b")
		})
		if alarms := m.alarms(); !strings.Contains(alarms, "guest g is down: a ran it last and is not responding") || !strings.Contains(alarms, "pollux guest start g --host b --host-off a --accept-loss") {
			t.Errorf("alarms of %s: %s", m.cfg.Name, alarms)
		}
	}
	_, err := b.client.Start(ctx, "g", console.StartRequest{})
	if !isCode(err, console.CodeTimeout) || !strings.Contains(err.Error(), "pollux guest start g --host b --host-off a --accept-loss") {
		t.Errorf("started: %v", err)
	}

	a.start()
	g := b.sees("it runs again where it ran", protectedBy("a", "b"))
	losePower(t, g, a, b)

	// The primary's host has the current disk, and waits all the same: the other one may hold the guest's memory.
	a.start()
	a.sees("nobody runs it", func(g *console.Guest) bool { return g.State == health.Down && reason(g, health.NotRunning, "b") })
	if alarms := a.alarms(); !strings.Contains(alarms, "pollux guest start g --host a --host-off b --accept-loss REASON` starts it from the disk of a, and no flushed write is lost") {
		t.Errorf("alarms: %s", alarms)
	}
	// The command that it suggests starts the guest.
	if _, err := a.client.Start(ctx, "g", console.StartRequest{Host: "a", HostsOff: []string{"b"}, AcceptLoss: "none", Confirm: "g"}); err != nil {
		t.Fatal(err)
	}
	a.sees("a runs it", func(g *console.Guest) bool { return g.State == health.Solo && g.Primary == "a" })
	b.start()
	b.sees("protected", protectedBy("a", "b"))
}

// The daemon on the replica's host exits: the replica could not request a failover now, and that is reported before it
// has to.
func TestAReplicaWithoutItsDaemonGivesNoProtection(t *testing.T) {
	t.Parallel()
	a, b, w := trio(t)
	if _, err := a.client.Create(t.Context(), console.CreateRequest{Name: "g", Spec: spec(), Start: true}); err != nil {
		t.Fatal(err)
	}
	b.sees("protected", protectedBy("a", "b"))
	b.stop()
	for _, m := range []*machine{a, w} {
		m.sees("unprotected", func(g *console.Guest) bool { return g.State == health.Unprotected && reason(g, health.HostSilent, "b") })
		if alarms := m.alarms(); !strings.Contains(alarms, "guest g is not protected (unprotected)") || !strings.Contains(alarms, "start it on b") {
			t.Errorf("alarms of %s: %s", m.cfg.Name, alarms)
		}
	}
	if _, err := a.client.Protect(t.Context(), "g", console.ProtectRequest{}); !isCode(err, console.CodeUnprotected) || !strings.Contains(err.Error(), "the daemon of b") {
		t.Errorf("a request to protect it: %v", err)
	}
	b.start()
	for _, m := range []*machine{a, w} {
		m.sees("protected again", protectedBy("a", "b"))
	}
}
