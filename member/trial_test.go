package member

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/console"
)

// A qualification guest exists for as long as a caller waits for it, and its faults count against no host.
func TestTrial(t *testing.T) {
	t.Parallel()
	a, b, w := trio(t)
	newTrialRequest := func() console.TrialRequest {
		return console.TrialRequest{Name: console.NewTrialName(), With: "b"}
	}
	begin := func(q console.TrialRequest) (hangUp func(), over chan error) {
		ctx, cancel := context.WithCancel(t.Context())
		over = make(chan error, 1)
		go func() { over <- a.client.Trial(ctx, q) }()
		return cancel, over
	}
	guest := func(m *machine, name string, as func(*console.Guest) bool) *console.Guest {
		t.Helper()
		var g *console.Guest
		m.eventually("the guest is as it should be", func() bool {
			var err error
			g, err = m.client.Guest(t.Context(), name)
			return err == nil && as(g)
		})
		return g
	}
	gone := func(q console.TrialRequest) {
		t.Helper()
		for _, m := range []*machine{a, b} {
			m.eventually("the guest is gone with all that it had", func() bool {
				_, err := m.client.Guest(t.Context(), q.Name)
				_, disks := os.Stat(m.cfg.GuestDir(q.Name))
				return isCode(err, console.CodeNoSuchGuest) && os.IsNotExist(disks)
			})
			if kept, err := filepath.Glob(filepath.Join(m.cfg.StateDir, "deleted", "*")); err != nil || len(kept) > 0 {
				t.Errorf("%s keeps %v, %v", m.cfg.Name, kept, err)
			}
		}
	}

	if err := w.client.Trial(t.Context(), newTrialRequest()); !isCode(err, console.CodeRefused) {
		t.Errorf("on a witness: %v", err)
	}
	named := newTrialRequest()
	named.Name = "ehr"
	if err := a.client.Trial(t.Context(), named); !isCode(err, console.CodeRefused) {
		t.Errorf("under another guest's name: %v", err)
	}

	first := newTrialRequest()
	hangUp, over := begin(first)
	g := guest(a, first.Name, protectedBy("a", "b"))
	other := newTrialRequest()
	other.With = "a"
	if err := b.client.Trial(t.Context(), other); !isCode(err, console.CodeRefused) || !strings.Contains(err.Error(), first.Name) {
		t.Errorf("two at once: %v", err)
	}
	// So many faults would have any host kept out.
	for range 2 * 5 {
		if err := syscall.Kill(process(g, g.Primary).PID, syscall.SIGKILL); err != nil {
			t.Fatal(err)
		}
		g = guest(a, first.Name, protectedBy(g.Replica, g.Primary))
	}
	if f, err := w.client.Fencing(t.Context()); err != nil || len(f.KeptOut) > 0 {
		t.Errorf("kept out: %+v, %v", f, err)
	}
	hangUp()
	<-over
	gone(first)

	// The daemon that knew of it exits: the next one finds a guest that no caller waits for.
	second := newTrialRequest()
	_, over = begin(second)
	guest(b, second.Name, protectedBy("a", "b"))
	a.stop()
	if err := <-over; err == nil {
		t.Error("it goes on without its daemon")
	}
	guest(b, second.Name, func(*console.Guest) bool { return true })
	a.start()
	gone(second)

	// No host is reset because of a trial, or because of an injected process hang.
	device := filepath.Join(t.TempDir(), "watchdog")
	if err := os.WriteFile(device, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	a.stop()
	a.cfg.Fencing.Watchdog, a.cfg.Fencing.WatchdogTimeout = device, config.Duration(5*time.Second)
	a.start()
	a.catchesUp()
	third := newTrialRequest()
	hangUp, over = begin(third)
	guest(a, third.Name, protectedBy("a", "b"))
	armed := func() bool {
		f, err := a.client.Fencing(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		return f.Watchdog.Armed
	}
	if armed() {
		t.Error("the watchdog is armed for a trial")
	}
	hangUp()
	<-over
	gone(third)
	if _, err := a.client.Create(t.Context(), console.CreateRequest{Name: "g", Spec: spec(), Start: true}); err != nil {
		t.Fatal(err)
	}
	a.sees("protected", protectedBy("a", "b"))
	a.eventually("the watchdog is armed", armed)
	hang := console.FaultRequest{Fault: "process", Confirm: "g", Process: &ipc.ProcessFault{Kind: ipc.ProcessHangs, Seconds: 60}}
	if _, err := a.client.Fault(t.Context(), "g", hang); err != nil {
		t.Fatal(err)
	}
	fed := func() int64 {
		info, err := os.Stat(device)
		if err != nil {
			t.Fatal(err)
		}
		return info.Size()
	}
	before := fed()
	a.eventually("the watchdog is fed", func() bool { return fed() > before+2 })
}
