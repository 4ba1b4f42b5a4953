package member

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
)

// shutsDown ends all guests of a host, and returns the outcome for each.
func (m *machine) shutsDown() map[string]string {
	m.t.Helper()
	r, err := m.client.HostShutdown(m.t.Context(), console.HostShutdownRequest{Confirm: m.cfg.Name})
	if err != nil {
		m.t.Fatalf("%s: %v", m.cfg.Name, err)
	}
	return r.Guests
}

// make creates a guest, starts it, and waits until it is as wanted.
func (m *machine) make(name string, s raftstate.Spec, ok func(*console.Guest) bool) {
	m.t.Helper()
	if _, err := m.client.Create(m.t.Context(), console.CreateRequest{Name: name, Spec: s, Start: true}); err != nil {
		m.t.Fatal(err)
	}
	m.finds(name, "as wanted", ok)
}

// finds waits until a guest of any name is as wanted.
func (m *machine) finds(name, what string, ok func(*console.Guest) bool) (g *console.Guest) {
	m.t.Helper()
	m.eventually(name+": "+what, func() bool {
		var err error
		g, err = m.client.Guest(m.t.Context(), name)
		return err == nil && ok(g)
	})
	return g
}

// runsOn also accepts a guest that is already protected by the time it is polled.
func runsOn(host string) func(*console.Guest) bool {
	return func(g *console.Guest) bool {
		return g.Mode != raftstate.Stopped && g.Primary == host && g.Assignment.CurrentDisk.Term > 0
	}
}

// A UPS shuts both hosts down: the guests end in reverse start order. When power is back they start again in their
// start order, except for one that an operator has stopped.
func TestAllHostsShutDown(t *testing.T) {
	t.Parallel()
	a, b, w := trio(t)
	ctx := t.Context()
	db, app, off := spec(), spec(), spec()
	db.Cmdline = "agent"
	app.Hosts, app.StartAfter = []string{"b", "a"}, []string{"db"}
	w.make("db", db, protectedBy("a", "b"))
	w.make("app", app, protectedBy("b", "a")) // at once: an operator has requested it
	w.make("off", off, protectedBy("a", "b"))
	if _, err := w.client.Stop(ctx, "off", console.StopRequest{}); err != nil {
		t.Fatal(err)
	}

	var wg sync.WaitGroup
	results := make([]map[string]string, 2)
	for i, m := range []*machine{a, b} {
		// As when a UPS notifies both hosts: neither takes the other's guests.
		if _, err := m.client.HostShutdown(ctx, console.HostShutdownRequest{Confirm: m.cfg.Name, Wait: console.Wait{WaitSeconds: -1}}); err != nil {
			t.Fatal(err)
		}
		wg.Go(func() { results[i] = m.shutsDown() })
	}
	wg.Wait()
	for _, name := range []string{"db", "app"} {
		g := w.finds(name, "has ended, and is wanted", func(g *console.Guest) bool {
			return g.Mode == raftstate.Stopped && g.Desired == raftstate.DesiredRunning && len(g.Processes) == 0
		})
		if !slices.ContainsFunc(results, func(f map[string]string) bool { return strings.Contains(f[name], "shut down") }) {
			t.Errorf("%s: %+v; the hosts report %v", name, g, results)
		}
	}
	if stopped(t, a, b, "app") >= stopped(t, a, b, "db") {
		t.Error("the guest that needs the database ended after it")
	}
	if !strings.Contains(w.alarms(), "a: it is shutting down") {
		t.Errorf("the witness does not report hosts that shut down: %s", w.alarms())
	}

	a.stop()
	b.stop()
	a.start()
	b.start()
	w.finds("db", "runs again", runsOn(w.finds("db", "exists", func(*console.Guest) bool { return true }).CurrentDisk))
	g := w.finds("app", "waits", func(g *console.Guest) bool { return strings.Contains(g.Detail, "starts after db (boots on") })
	if g.State != "starting" {
		t.Errorf("%s: %s", g.State, g.Detail)
	}
	for _, m := range []*machine{a, b} {
		if err := os.WriteFile(filepath.Join(m.cfg.GuestDir("db"), "disk0.raw"+guestIsUp), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	w.finds("app", "runs, too", func(g *console.Guest) bool { return g.State == "protected" })
	if g, err := w.client.Guest(ctx, "off"); err != nil || g.State != "stopped" {
		t.Errorf("the guest that an operator had stopped: %+v %v", g, err)
	}
}

// stopped returns the time at which a guest's stop was decided, according to the log of the host that ran it. That log
// may be written slightly later.
func stopped(t *testing.T, a, b *machine, guest string) (at int64) {
	t.Helper()
	a.eventually("a host has logged the end of "+guest, func() bool {
		for _, m := range []*machine{a, b} {
			events, err := m.client.Events(t.Context(), 1000, guest)
			if err != nil {
				t.Fatal(err)
			}
			for _, e := range events {
				if e.Kind == "role-change" && e.Detail["mode"] == "stopped" {
					at = e.Time.UnixNano()
					return true
				}
			}
		}
		return false
	})
	return at
}

// One host shuts down: its guests go on on the other one, the other one's go on alone at once, and it gets nothing until it is back.
func TestOneHostShutsDown(t *testing.T) {
	t.Parallel()
	a, _, w := trio(t)
	other, alone := spec(), spec()
	other.Hosts, alone.Hosts = []string{"b", "a"}, []string{"a"}
	w.make("g", spec(), protectedBy("a", "b"))
	w.make("other", other, protectedBy("b", "a"))
	w.make("alone", alone, runsOn("a"))
	if _, err := w.client.HostShutdown(t.Context(), console.HostShutdownRequest{Confirm: "w"}); !isCode(err, console.CodeRefused) {
		t.Errorf("a witness has no guests to end: %v", err)
	}
	if _, err := a.client.HostShutdown(t.Context(), console.HostShutdownRequest{}); !isCode(err, console.CodeNeedsConfirmation) {
		t.Errorf("unconfirmed: %v", err)
	}
	results := a.shutsDown()
	if !strings.Contains(results["g"], "goes on on b") || !strings.Contains(results["alone"], "shut down") || len(results) != 2 {
		t.Errorf("%v", results)
	}
	for _, name := range []string{"g", "other"} {
		g := w.finds(name, "runs on b alone", func(g *console.Guest) bool { return g.Mode == raftstate.Solo && g.Primary == "b" })
		if slices.ContainsFunc(g.Processes, func(p console.Process) bool { return p.Host == "a" }) {
			t.Errorf("%s has a process on a: %+v", name, g.Processes)
		}
	}
	if g := w.finds("alone", "is off", func(g *console.Guest) bool { return g.Mode == raftstate.Stopped }); g.State != "starting" || !strings.Contains(g.Detail, "a is shutting down") {
		t.Errorf("%s: %s", g.State, g.Detail)
	}
	// The machine was not switched off after all.
	a.stop()
	a.start()
	w.finds("g", "is protected by a", protectedBy("b", "a"))
	w.finds("alone", "runs again", runsOn("a"))
}

// The last host finds no majority any more: its guest ends all the same, and starts again when there is one.
func TestTheLastHostShutsDownAlone(t *testing.T) {
	t.Parallel()
	a, b, w := trio(t)
	w.make("g", spec(), protectedBy("a", "b"))
	if results := b.shutsDown(); len(results) != 0 {
		t.Errorf("%v", results)
	}
	a.sees("alone", func(g *console.Guest) bool { return g.Mode == raftstate.Solo && marked(g) })
	b.stop()
	w.stop()
	if results := a.shutsDown(); !strings.Contains(results["g"], "shut down") {
		t.Errorf("%v", results)
	}
	a.stop()
	a.start()
	w.start()
	a.sees("it runs again", runsOn("a"))
}

// A guest has its own time to shut down, and who stops it learns that it was not enough.
func TestForceIsReported(t *testing.T) {
	t.Parallel()
	a, _, w := trio(t)
	ctx := t.Context()
	s := spec()
	s.Cmdline, s.StopMS = "deaf", 90_000
	w.make("g", s, protectedBy("a", "b"))
	if _, err := w.client.SetStop(ctx, "g", console.SetStopRequest{StopMS: 10}); !isCode(err, console.CodeInvalid) {
		t.Errorf("a guest with 10 ms to shut down: %v", err)
	}
	if g, err := w.client.SetStop(ctx, "g", console.SetStopRequest{StopMS: 1000}); err != nil || g.Spec.StopMS != 1000 {
		t.Errorf("%+v %v", g, err)
	}
	g, err := w.client.Stop(ctx, "g", console.StopRequest{})
	if err != nil || g.Mode != raftstate.Stopped || !strings.Contains(g.Forced, "it had not shut down 1s after") || !strings.HasPrefix(g.Detail, g.Forced) {
		t.Errorf("%+v %v", g, err)
	}
	if _, err := w.client.Start(ctx, "g", console.StartRequest{}); err != nil {
		t.Fatal(err)
	}
	a.sees("it is not reported for ever", func(g *console.Guest) bool { return g.State == "protected" && g.Forced == "" })
}

// A guest that takes no notice of its power button is shut down by its agent.
func TestTheAgentShutsAGuestDown(t *testing.T) {
	t.Parallel()
	a := founder(t)
	s := spec()
	s.Hosts, s.Cmdline, s.StopMS = []string{"a"}, "agent only", 4000
	a.make("g", s, runsOn("a"))
	if g, err := a.client.Stop(t.Context(), "g", console.StopRequest{}); err != nil || g.Mode != raftstate.Stopped || g.Forced != "" {
		t.Errorf("%+v %v", g, err)
	}
}

// What a guest starts after exists, and leads to no circle.
func TestStartAfter(t *testing.T) {
	t.Parallel()
	a := founder(t)
	ctx := t.Context()
	create := func(name string, after ...string) error {
		s := spec()
		s.Hosts, s.StartAfter = []string{"a"}, after
		_, err := a.client.Create(ctx, console.CreateRequest{Name: name, Spec: s})
		return err
	}
	if err := errors.Join(create("one"), create("two", "one"), create("three", "two")); err != nil {
		t.Fatal(err)
	}
	if err := create("four", "nobody"); !isCode(err, console.CodeInvalid) || !strings.Contains(err.Error(), `no guest "nobody"`) {
		t.Errorf("after an unknown guest: %v", err)
	}
	for _, after := range [][]string{{"three"}, {"one"}, {"two", "two"}, {"x/y"}} {
		if _, err := a.client.SetStartAfter(ctx, "one", console.SetStartAfterRequest{StartAfter: after}); !isCode(err, console.CodeInvalid) {
			t.Errorf("one after %v: %v", after, err)
		}
	}
	if g, err := a.client.SetStartAfter(ctx, "three", console.SetStartAfterRequest{}); err != nil || len(g.Spec.StartAfter) != 0 {
		t.Errorf("%+v %v", g, err)
	}
	if _, err := a.client.SetStartAfter(ctx, "one", console.SetStartAfterRequest{StartAfter: []string{"three"}}); err != nil {
		t.Errorf("there is no circle any more: %v", err)
	}
}
