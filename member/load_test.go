package member

import (
	"os"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/console"
)

// A guest's history goes on when its host is lost, outlives all daemons, and a member that has missed it gets it from the others.
func TestLoadOutlivesHostsAndDaemons(t *testing.T) {
	t.Parallel()
	a, b, w := trio(t, func(m *machine) { m.cfg.Timeouts.Standby = config.Duration(2 * time.Second) })
	ctx := t.Context()
	if _, err := a.client.Create(ctx, console.CreateRequest{Name: "g", Spec: spec(), Start: true}); err != nil {
		t.Fatal(err)
	}
	g := b.sees("protected", protectedBy("a", "b"))
	knows := func(m *machine, what string, minutes int, ok func(hosts []console.HostLoad, g console.GuestLoad) bool) {
		t.Helper()
		m.eventually(what, func() bool {
			l, err := m.client.Load(ctx, "", minutes)
			return err == nil && len(l.Hosts) == 2 && len(l.Guests) == 1 && ok(l.Hosts, l.Guests[0])
		})
	}
	knows(w, "the load of now", 0, func(hosts []console.HostLoad, g console.GuestLoad) bool {
		return hosts[0].Values["cpus"] > 0 && hosts[1].Values["replica_memory_bytes"] > 0 && slices.Equal(g.Hosts, []string{"a"}) && g.Values["memory_bytes"] > 0
	})

	a.stop()
	if err := syscall.Kill(process(g, "a").PID, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	knows(w, "nothing of the lost host", 0, func(hosts []console.HostLoad, g console.GuestLoad) bool {
		return hosts[1].Name == "a" && len(hosts[1].Values) == 0 && slices.Equal(g.Hosts, []string{"b"})
	})
	onBoth := func(_ []console.HostLoad, g console.GuestLoad) bool { return slices.Equal(g.Hosts, []string{"a", "b"}) }
	knows(w, "the guest on both hosts", 60, onBoth)

	// The witness can learn only from its own files that the guest ran on a. a has lost its files.
	w.stop()
	w.start()
	knows(w, "the same after a restart", 60, onBoth)
	if err := os.RemoveAll(a.cfg.LoadDir()); err != nil {
		t.Fatal(err)
	}
	before, err := w.client.HostSeries(ctx, "a", 60)
	if err != nil {
		t.Fatal(err)
	}
	first := slices.IndexFunc(before.Values["cpus"], func(v *float64) bool { return v != nil })
	past := before.From.Add(time.Duration(first) * 10 * time.Second)
	w.eventually("the first step that is known of a is over", func() bool { return time.Since(past) > 10*time.Second })
	a.start()
	a.eventually("a has that step from the others", func() bool {
		s, err := a.client.HostSeries(ctx, "a", 60)
		return err == nil && s.Values["cpus"][past.Sub(s.From)/(10*time.Second)] != nil
	})

	for what, err := range map[string]error{
		"a witness": second(w.client.HostSeries(ctx, "w", 60)), "its guests": second(w.client.Load(ctx, "w", 0)),
		"too long ago": second(w.client.Series(ctx, "g", 30*24*60+1)), "the future": second(w.client.Load(ctx, "", -1)),
	} {
		if !isCode(err, console.CodeInvalid) {
			t.Errorf("%s: %v", what, err)
		}
	}
	if _, err := w.client.HostSeries(ctx, "nobody", 60); err == nil {
		t.Error("a host that there is not has a history")
	}
}
