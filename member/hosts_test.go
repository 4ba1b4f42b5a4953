package member

import (
	"context"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
)

// quartet is two hosts, a witness, and a third host.
func quartet(t *testing.T) (a, b, w, c *machine) {
	t.Helper()
	a, b, w = trio(t)
	c = joinAs(t, a, "c", "host")
	a.counts(4)
	return a, b, w, c
}

// counts waits until a member sees so many.
func (m *machine) counts(members int) {
	m.t.Helper()
	m.eventually("all who live are there", func() bool {
		s, err := m.client.Status(m.t.Context())
		return err == nil && alive(s) == members
	})
}

// burns ends a host with all that it has.
func (m *machine) burns() {
	m.t.Helper()
	m.stop()
	killAll(m)
}

func (m *machine) setHosts(hosts ...string) error {
	_, err := m.client.SetHosts(m.t.Context(), "g", console.SetHostsRequest{Hosts: hosts, Operator: "op"})
	return err
}

// givesHosts is setHosts for a request that must be accepted. It retries while a member is too slow to answer.
func (m *machine) givesHosts(hosts ...string) {
	m.t.Helper()
	m.eventually("the guest has other hosts", func() bool {
		err := m.setHosts(hosts...)
		if err != nil && !isCode(err, console.CodeUnavailable) && !isCode(err, console.CodeTimeout) && !strings.Contains(err.Error(), "is not responding") {
			m.t.Fatal(err)
		}
		return err == nil
	})
}

// A server is destroyed, and the new one has a different name. Its guest reports at once why it is not protected, and
// gets its replica there.
func TestNewServer(t *testing.T) {
	t.Parallel()
	a, b, w := trio(t)
	ctx := t.Context()
	a.creates(spec())
	a.sees("protected", protectedBy("a", "b"))
	b.burns()
	a.sees("alone", func(g *console.Guest) bool { return g.Mode == raftstate.Solo })
	protect := func(want ...string) {
		t.Helper()
		_, err := a.client.Protect(ctx, "g", console.ProtectRequest{Wait: console.Wait{WaitSeconds: limit.Seconds()}})
		if !isCode(err, console.CodeRefused) {
			t.Fatalf("protect: %v", err)
		}
		for _, part := range want {
			if !strings.Contains(err.Error(), part) {
				t.Errorf("protect reports %q, without %q", err, part)
			}
		}
	}
	a.counts(2)
	began := time.Now()
	protect("b is not responding", "guest hosts g a,")
	if took := time.Since(began); took > limit/2 {
		t.Errorf("it took %v", took)
	}
	if _, err := a.client.RemoveMember(ctx, "b", console.RemoveMemberRequest{Confirm: "b", Revoke: true}); err != nil {
		t.Fatal(err)
	}
	if err := a.setHosts("a", "c"); !isCode(err, console.CodeRefused) || !strings.Contains(err.Error(), "c is not a member") {
		t.Errorf("an unknown host: %v", err)
	}
	joinAs(t, a, "c", "host")
	a.counts(3)
	w.counts(3)
	protect("b is not a member", "guest hosts g a,c")
	w.givesHosts("a", "c")
	a.sees("protected by the new server", protectedBy("a", "c"))
}

// A replica's host changes while both are healthy: the new one is synced, the old one has nothing to do with the guest
// any more, and none of the guest's data is lost.
func TestAnotherHostForTheReplica(t *testing.T) {
	t.Parallel()
	a, b, w, c := quartet(t)
	s := spec()
	s.Nets = nil
	a.creates(s)
	g := a.sees("protected", protectedBy("a", "b"))
	first := process(g, "a").PID

	s.Nets = []raftstate.NetSpec{{MAC: "52:54:00:00:00:01", Bridge: "nowhere"}}
	for what, hosts := range map[string][]string{
		"runs the guest": {"b", "c"}, "is a witness": {"a", "w"}, "d is not a member": {"a", "b", "d"},
	} {
		if err := b.setHosts(hosts...); !isCode(err, console.CodeRefused) || !strings.Contains(err.Error(), what) {
			t.Errorf("hosts %v: %v", hosts, err)
		}
	}
	for _, hosts := range [][]string{nil, {"a", "a"}, {"a", "../b"}} {
		if err := b.setHosts(hosts...); !isCode(err, console.CodeInvalid) {
			t.Errorf("hosts %v: %v", hosts, err)
		}
	}
	if g, err := b.client.SetHosts(t.Context(), "g", console.SetHostsRequest{Hosts: []string{"a", "c"}, DryRun: true}); err != nil || g.Replica != "b" {
		t.Errorf("a dry run: %+v %v", g, err)
	}
	b.givesHosts("a", "c")
	old := b.cfg.GuestDir("g")
	for _, m := range []*machine{a, b, w, c} {
		g := m.sees("protected by c, and b has an old copy", func(g *console.Guest) bool {
			return protectedBy("a", "c")(g) && len(g.OldCopies) == 1 && g.OldCopies[0] == console.OldCopy{Host: "b", Path: old}
		})
		if process(g, "a").PID != first {
			t.Errorf("the guest runs in another process")
		}
	}
	// No process is started from that copy, even after the daemon restarts.
	b.stop()
	b.start()
	b.sees("its old copy", func(g *console.Guest) bool { return protectedBy("a", "c")(g) && len(g.OldCopies) == 1 })
	// It may come back, and the guest takes the host that it prefers once it has lost the other one.
	a.givesHosts("a", "b", "c")
	g = a.sees("no old copy", func(g *console.Guest) bool { return protectedBy("a", "c")(g) && len(g.OldCopies) == 0 })
	if err := syscall.Kill(process(g, "c").PID, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	a.sees("protected by b", protectedBy("a", "b"))
	a.givesHosts("a")
	a.sees("alone", func(g *console.Guest) bool { return g.Mode == raftstate.Solo && len(g.OldCopies) == 2 })
	a.stops()
	a.deletes()
	for _, m := range []*machine{a, b, c} {
		m.eventually("the disks are put aside", func() bool {
			_, err := os.Stat(m.cfg.GuestDir("g"))
			return os.IsNotExist(err)
		})
	}
}

// A primary that was started by the version before does not know how to let go of its replica.
func TestAnotherHostWhileAnOldProcessRunsTheGuest(t *testing.T) {
	t.Parallel()
	a, _, _, _ := quartet(t)
	s := spec()
	s.Cmdline = "old"
	a.creates(s)
	a.sees("protected", protectedBy("a", "b"))
	a.givesHosts("a", "c")
	a.sees("protected by c", protectedBy("a", "c"))
}

// A member is not removed silently while it holds the only copy of a guest.
func TestRemoveTheOnlyCopy(t *testing.T) {
	t.Parallel()
	a, b, _ := trio(t)
	ctx := t.Context()
	s := spec()
	s.Hosts = []string{"b", "a"}
	a.creates(s)
	a.sees("protected", protectedBy("b", "a"))
	a.stops()
	remove := func(name string, want ...string) {
		t.Helper()
		_, err := a.client.RemoveMember(ctx, name, console.RemoveMemberRequest{Confirm: name})
		if !isCode(err, console.CodeRefused) {
			t.Fatalf("%s is removed: %v", name, err)
		}
		for _, part := range want {
			if !strings.Contains(err.Error(), part) {
				t.Errorf("remove %s: %q has no %q", name, err, part)
			}
		}
	}
	remove("b", "guest g", "current disk is on b", "guest start g", "member revoke b")
	// Nor while all others could not decide anything.
	b.stop()
	remove("w", "without w there is no quorum", "b,")
}

// A host is replaced for all its guests at once, as far as possible, and for the rest when the operation is repeated.
func TestReplaceAHost(t *testing.T) {
	t.Parallel()
	a, _, w, c := quartet(t)
	ctx := t.Context()
	make := func(name string, start bool, hosts ...string) {
		t.Helper()
		s := spec()
		s.Hosts = hosts
		if _, err := w.client.Create(ctx, console.CreateRequest{Name: name, Spec: s, Start: start}); err != nil {
			t.Fatal(err)
		}
	}
	is := func(name string, ok func(*console.Guest) bool) {
		t.Helper()
		for _, m := range []*machine{a, w, c} {
			m.eventually(name+" is as wanted", func() bool {
				g, err := m.client.Guest(ctx, name)
				return err == nil && ok(g)
			})
		}
	}
	make("runs-there", true, "b", "a")
	make("mirrored", true, "a", "b")
	make("alone", true, "b")
	make("elsewhere", true, "a")
	make("new", false, "b", "a")
	is("runs-there", protectedBy("b", "a"))
	is("mirrored", protectedBy("a", "b"))
	is("alone", marked)

	q := console.ReplaceMemberRequest{By: "c", Operator: "op"}
	if _, err := w.client.ReplaceMember(ctx, "b", q); !isCode(err, console.CodeNeedsConfirmation) {
		t.Errorf("unconfirmed: %v", err)
	}
	for old, by := range map[string]string{"b": "d", "d": "c", "w": "c", "c": "c", "a": "w"} {
		if r, err := w.client.ReplaceMember(ctx, old, console.ReplaceMemberRequest{By: by, Confirm: old}); err == nil {
			t.Errorf("%s replaced by %s: %+v", old, by, r)
		}
	}
	q.Confirm, q.DryRun = "b", true
	planned, err := w.client.ReplaceMember(ctx, "b", q)
	if err != nil || len(planned.Guests) != 4 || planned.Removed {
		t.Fatalf("planned %+v %v", planned, err)
	}
	is("mirrored", protectedBy("a", "b"))
	q.DryRun = false
	r, err := w.client.ReplaceMember(ctx, "b", q)
	if err != nil || r.Removed || len(r.Guests) != 4 {
		t.Fatalf("%+v %v", r, err)
	}
	for i, m := range r.Guests {
		if m.Done != (m.Guest != "alone") || m.Done != (m.Problem == "") || m.Done != planned.Guests[i].Done {
			t.Errorf("%+v, planned %+v", m, planned.Guests[i])
		}
	}
	is("runs-there", protectedBy("a", "c"))
	is("mirrored", protectedBy("a", "c"))
	is("alone", protectedBy("b", "c"))
	if r, err = w.client.ReplaceMember(ctx, "b", q); err != nil || !r.Removed {
		t.Fatalf("again: %+v %v", r, err)
	}
	is("alone", func(g *console.Guest) bool { return g.Mode == raftstate.Solo && g.Primary == "c" })
	is("new", func(g *console.Guest) bool { return g.CurrentDisk == "c" })
	if _, err := w.client.Start(ctx, "new", console.StartRequest{}); err != nil {
		t.Fatal(err)
	}
	is("new", protectedBy("c", "a"))
}

// An operator who removes a member stops its daemon next, possibly just before it learns of the removal.
func TestARemovedMemberStopsWell(t *testing.T) {
	t.Parallel()
	a, _, _, c := quartet(t)
	if _, err := a.client.RemoveMember(t.Context(), "c", console.RemoveMemberRequest{Confirm: "c"}); err != nil {
		t.Fatal(err)
	}
	c.eventually("it has learned of its removal", func() bool { return checkActive(c.cfg) != nil })
	c.stop()
	ended, end := context.WithCancel(t.Context())
	end()
	if err := c.run(ended, c.cfg); err != nil {
		t.Errorf("stopped before it runs as a non-member: %v", err)
	}
}
