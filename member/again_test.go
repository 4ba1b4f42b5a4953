package member

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
)

// founder is a cluster of one host.
func founder(t *testing.T) *machine {
	t.Helper()
	a := newMachine(t, "a")
	if _, err := Init(a.cfg); err != nil {
		t.Fatal(err)
	}
	a.start()
	a.catchesUp()
	return a
}

func (m *machine) creates(s raftstate.Spec) {
	m.t.Helper()
	if _, err := m.client.Create(m.t.Context(), console.CreateRequest{Name: "g", Spec: s, Start: true}); err != nil {
		m.t.Fatal(err)
	}
}

func (m *machine) stops() {
	m.t.Helper()
	if _, err := m.client.Stop(m.t.Context(), "g", console.StopRequest{}); err != nil {
		m.t.Fatal(err)
	}
	m.sees("no processes", func(g *console.Guest) bool { return g.State == "stopped" && len(g.Processes) == 0 })
}

func (m *machine) deletes() {
	m.t.Helper()
	if _, err := m.client.Delete(m.t.Context(), "g", console.DeleteRequest{Confirm: "g"}); err != nil {
		m.t.Fatal(err)
	}
}

func marked(g *console.Guest) bool {
	return g.Mode == raftstate.Solo && g.Assignment.CurrentDisk.Term > 0
}

// A guest that is made anew under its name, as soon as the old one is deleted, starts, and has a disk of its own.
func TestSameNameAgain(t *testing.T) {
	t.Parallel()
	a := founder(t)
	s := spec()
	s.Hosts = []string{"a"}
	for range 3 {
		a.creates(s)
		a.sees("it runs", marked)
		if _, err := os.Stat(filepath.Join(a.cfg.GuestDir("g"), "disk0.raw")); err != nil {
			t.Fatalf("the guest runs, and its disk is not there: %v", err)
		}
		a.stops()
		a.deletes()
	}
	// Also while the old one's process still ends.
	s.Cmdline = "drains"
	a.creates(s)
	a.sees("it runs", marked)
	if _, err := a.client.Stop(t.Context(), "g", console.StopRequest{}); err != nil {
		t.Fatal(err)
	}
	a.deletes()
	a.creates(s)
	a.sees("it runs again", marked)
}

// A start that is requested while the guest is still shutting down takes effect: the guest starts again.
func TestStartWhileTheGuestStops(t *testing.T) {
	t.Parallel()
	a := founder(t)
	s := spec()
	s.Hosts, s.Cmdline = []string{"a"}, "slow"
	a.creates(s)
	first := a.sees("it runs", marked).Assignment.Primary
	if _, err := a.client.Stop(t.Context(), "g", console.StopRequest{Wait: console.Wait{WaitSeconds: -1}}); err != nil {
		t.Fatal(err)
	}
	a.sees("the power button is pressed", func(g *console.Guest) bool { return strings.Contains(detail(g, "a"), ipc.CommandPowerButton) })
	if _, err := a.client.Start(t.Context(), "g", console.StartRequest{}); err != nil {
		t.Fatal(err)
	}
	a.sees("it has started again", func(g *console.Guest) bool { return marked(g) && g.Assignment.Primary != first })
}

// The disks of a guest that was deleted while its host was away are put aside when it is back, and not with the image
// that waits there for the next guest of that name.
func TestDeletedWhileAway(t *testing.T) {
	t.Parallel()
	a, _, w := trio(t)
	w.creates(spec())
	a.sees("protected", protectedBy("a", "b"))
	a.stops()
	a.stop()
	w.deletes()
	a.start()
	a.eventually("the disks are put aside", func() bool {
		_, err := os.Stat(a.cfg.GuestDir("g"))
		return errors.Is(err, fs.ErrNotExist)
	})
	disk, image := filepath.Join(a.cfg.GuestDir("g"), "disk0.raw"), bytes.Repeat([]byte("image..."), 512)
	if err := errors.Join(os.MkdirAll(filepath.Dir(disk), 0o700), os.WriteFile(disk, image, 0o600)); err != nil {
		t.Fatal(err)
	}
	w.creates(spec())
	a.sees("it runs", func(g *console.Guest) bool { return g.Mode != raftstate.Stopped })
	aside, err := filepath.Glob(filepath.Join(a.cfg.StateDir, "deleted", "*", "disk0.raw"))
	if err != nil || len(aside) != 1 {
		t.Errorf("disks of %d deleted guests: %v", len(aside), err)
	}
	for _, f := range aside {
		if got, err := os.ReadFile(f); err != nil || bytes.Equal(got, image) {
			t.Errorf("the guest runs without its image: %v", err)
		}
	}
}

// A request to start from an old copy that could not be carried out is cancelled when the guest is stopped: later it
// starts from its current disk.
func TestStartFromOldCopyIsCancelled(t *testing.T) {
	t.Parallel()
	a := founder(t)
	executable, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	there := filepath.Join(t.TempDir(), "program")
	if err := os.Symlink(executable, there); err != nil {
		t.Fatal(err)
	}
	b := joinAs(t, a, "b", "host", func(m *machine) { m.cfg.Program = []string{there} })
	w := joinAs(t, a, "w", "witness")
	a.eventually("three voters", func() bool {
		s, err := a.client.Status(t.Context())
		return err == nil && s.Leader == "w" && s.Quorum.Voters == 3 && s.Quorum.Healthy
	})
	w.creates(spec())
	a.sees("protected", protectedBy("a", "b"))
	a.stops()
	a.stop()
	if err := os.Remove(there); err != nil { // b can't start it now
		t.Fatal(err)
	}
	r := console.StartRequest{AcceptLoss: "all of today", Host: "b", HostsOff: []string{"a"}, Confirm: "g", Operator: "op", Wait: console.Wait{WaitSeconds: -1}}
	if _, err := b.client.Start(t.Context(), "g", r); err != nil {
		t.Fatal(err)
	}
	b.eventually("b has tried", func() bool {
		g, err := b.client.Guest(t.Context(), "g")
		return err == nil && strings.Contains(g.Detail, there)
	})
	if _, err := b.client.Stop(t.Context(), "g", console.StopRequest{Operator: "op"}); err != nil {
		t.Fatal(err)
	}
	a.start()
	a.catchesUp()
	if err := os.Symlink(executable, there); err != nil {
		t.Fatal(err)
	}
	if _, err := w.client.Start(t.Context(), "g", console.StartRequest{}); err != nil {
		t.Fatal(err)
	}
	a.sees("protected", func(g *console.Guest) bool {
		if g.Assignment.Rewound != 0 {
			t.Errorf("it has started from the old copy: %+v", g.Assignment)
			return true
		}
		return protectedBy("a", "b")(g)
	})
}

// A guest whose only host is destroyed can be deleted, and every error on the way explains what to do.
func TestHostHasBurnt(t *testing.T) {
	t.Parallel()
	a, b, w := trio(t)
	ctx := t.Context()
	s := spec()
	s.Hosts = []string{"b"}
	w.creates(s)
	a.sees("it runs", marked)
	b.stop()
	killAll(b)
	r := console.RemoveMemberRequest{Confirm: "b"}
	if _, err := a.client.RemoveMember(ctx, "b", r); !isCode(err, console.CodeRefused) || !strings.Contains(err.Error(), "member revoke b") {
		t.Errorf("member remove: %v", err)
	}
	if _, err := a.client.Stop(ctx, "g", console.StopRequest{Wait: console.Wait{WaitSeconds: -1}}); err != nil {
		t.Errorf("guest stop: %v", err)
	}
	if _, err := a.client.Delete(ctx, "g", console.DeleteRequest{Confirm: "g"}); !isCode(err, console.CodeRefused) || !strings.Contains(err.Error(), "member revoke b") {
		t.Errorf("guest delete: %v", err)
	}
	r.Revoke = true
	if _, err := a.client.RemoveMember(ctx, "b", r); err != nil {
		t.Fatal(err)
	}
	a.deletes()
}
