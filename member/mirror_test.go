package member

import (
	"bytes"
	"cmp"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/audit/eventtext"
	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/cluster/availability"
	"github.com/pollux-ha/pollux/cluster/availability/slareport"
	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/health"
	"github.com/pollux-ha/pollux/cluster/host/sensors"
	"github.com/pollux-ha/pollux/cluster/operations/tasks"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
)

func mirrorSpec() raftstate.Spec {
	s := spec()
	s.Mode = raftstate.Mirror
	return s
}

func mirroredOn(primary string) func(*console.Guest) bool {
	return func(g *console.Guest) bool {
		return g.State == "mirrored" && g.Primary == primary && len(g.Processes) == 2
	}
}

func detailHas(text string) func(*console.Guest) bool {
	return func(g *console.Guest) bool { return strings.Contains(g.Detail, text) }
}

func succeeds(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// simulate creates a file that controls a guest's stand-in.
func (m *machine) simulate(guest, suffix string) (end func()) {
	path := filepath.Join(m.cfg.GuestDir(guest), "disk0.raw"+suffix)
	succeeds(m.t, os.WriteFile(path, nil, 0o600))
	return func() { succeeds(m.t, os.Remove(path)) }
}

func TestAMirroredGuestIsNeverCalledProtected(t *testing.T) {
	t.Parallel()
	a, b, w := trio(t, func(m *machine) { m.cfg.APIAddress = freeAddress(t) })
	ctx := t.Context()
	a.make("g", mirrorSpec(), mirroredOn("a"))
	g, err := a.client.Protect(ctx, "g", console.ProtectRequest{})
	if err != nil || g.Mode != raftstate.ModeMirrored {
		t.Fatalf("%+v, %v", g, err)
	}
	var month []console.Coverage
	a.eventually("mirrored time", func() bool {
		month, _ = a.client.Coverage(ctx, "")
		return len(month) == 1 && month[0].MirroredSeconds > 0
	})
	if month[0].ProtectedSeconds != 0 {
		t.Errorf("%+v", month)
	}
	// The assignment is the cluster's raw record, in which the mode only entitles the replica.
	raw, word := regexp.MustCompile(`"assignment": ?{[^{]*`), regexp.MustCompile(`(?i).{0,80}\bprotected\b.{0,40}`)
	check := func(what, text, want string) {
		t.Helper()
		if found := word.FindString(raw.ReplaceAllString(text, "")); found != "" || !strings.Contains(text, want) {
			t.Errorf("%s contains %q, and should contain %q", what, cmp.Or(found, text), want)
		}
	}
	user, err := a.client.AddUser(ctx, console.AddUserRequest{Name: "anna", Role: auth.Administrator})
	succeeds(t, err)
	browser := outsider{t: t, address: a.cfg.APIAddress, tls: &http.Client{Transport: a.trusted()}}
	const promise = "restarts on b if a is lost"
	for path, want := range map[string]string{
		"/api/v1/status": "Guest g is mirrored: " + promise, "/api/v1/guests": promise, "/api/v1/readiness": "Guest g would restart after the loss of a",
		"/api/v1/guests/g/story": promise, "/api/v1/guests/g/timeline": "mirrored", "/api/v1/guests/g/evidence": "", "/api/v1/alarms": "", "/api/v1/tasks": "",
		"/metrics": `pollux_guest_mirrored{guest="g"} 1`, "/": promise, "/guests": promise, "/wall": promise, "/guests/g": "With a restart",
		"/guests/g/history": "", "/guests/g/backups": "", "/guests/g/hardware": "", "/hosts/a": "", "/hosts/b": "", "/reports": "Mirrored for", "/events": "",
	} {
		r, body := browser.send(user.Token, "GET "+path, "", "")
		if check(path, string(body), want); r.StatusCode != http.StatusOK || bytes.Contains(body, []byte(`pollux_guest_ready{guest="g"} 1`)) {
			t.Errorf("%s: %s, or ready without a restart", path, r.Status)
		}
	}
	for _, m := range []*machine{a, b, w} {
		events, err := m.client.Events(ctx, 1000, "g")
		succeeds(t, err)
		for _, e := range events {
			check("an event", fmt.Sprint(eventtext.Sentence(audit.Event{Kind: audit.Kind(e.Kind), Guest: e.Guest, Detail: e.Detail}), e.Detail), "")
		}
	}
	r, err := slareport.New("", time.Now(), month)
	succeeds(t, err)
	check("the report", fmt.Sprint(r.Headline(), r.Remarks()), "Mirrored for")
	check("a rejection", fmt.Sprint(second(a.client.Delete(ctx, "g", console.DeleteRequest{Confirm: "g"}))), "the guest is mirrored")
	requireError(t, "a memory snapshot", second(a.client.Snapshot(ctx, "g", console.SnapshotRequest{Snapshot: "s", Memory: true})), console.CodeRefused, "omit the memory")

	if ready, err := a.client.Readiness(ctx); err != nil || !ready.Safe || !ready.Hosts[0].MayEnd || a.alarm(alarms.GuestNotProtected, "") != nil {
		t.Errorf("mirrored by choice is not healthy: %+v, %v", ready, err)
	}
	b.shutsDown()
	a.eventually("an alarm", func() bool { return strings.Contains(a.alarms(), "guest g is not mirrored (solo)") })
}

func TestFallbackToAMirror(t *testing.T) {
	t.Parallel()
	a, _, w := trio(t)
	ctx := t.Context()
	w.make("g", spec(), protectedBy("a", "b"))
	requireError(t, "both policies", second(w.client.SetSlow(ctx, "g", console.SetSlowRequest{MirrorAfterMS: 1000, DropReplicaMS: 1000})), console.CodeInvalid, "only one")
	succeeds(t, second(w.client.SetSlow(ctx, "g", console.SetSlowRequest{MirrorAfterMS: 1000})))
	recovers := a.simulate("g", replicaIsSlow)
	w.eventually("a warning", func() bool {
		o := w.alarm(alarms.GuestNotProtected, "")
		return o != nil && o.Severity == alarms.Warning && strings.Contains(o.Text, "too slow")
	})
	if ready, err := w.client.Readiness(ctx); err != nil || ready.Safe || !strings.Contains(ready.Sentence, "only mirrored") {
		t.Errorf("%+v, %v", ready, err)
	}
	requireError(t, "protect", second(w.client.Protect(ctx, "g", console.ProtectRequest{Wait: console.Wait{WaitSeconds: 0.05}})), console.CodeTimeout, "the guest is mirrored")
	recovers()
	if g, err := w.client.Protect(ctx, "g", console.ProtectRequest{}); err != nil || g.Mode != raftstate.Protected {
		t.Errorf("%+v, %v", g, err)
	}

	old := mirrorSpec()
	old.Cmdline = "old"
	w.make("old", old, detailHas("its process on a is too old for mirror mode"))
}

func TestSwitchoversOfAMirroredGuest(t *testing.T) {
	t.Parallel()
	a, b, w := trio(t, func(m *machine) { m.cfg.Shutdown.Within = config.Duration(time.Second) })
	ctx := t.Context()
	w.make("g", mirrorSpec(), mirroredOn("a"))
	result := make(chan error, 1)
	begin := func() {
		go func() { result <- second(w.client.Switchover(ctx, "g", console.SwitchoverRequest{})) }()
		w.task("switch over g", tasks.Running, func(t console.Task) bool { return t.Percent != nil && *t.Percent == 25 })
	}
	finish := a.simulate("g", copyHangs)
	begin()
	w.sees("progress", detailHas("copying its memory for a switchover: 25 %"))
	finish()
	succeeds(t, <-result)
	w.task("switch over g", tasks.Done)
	g := w.sees("moved", mirroredOn("b"))

	// A failover during the copy also changes the primary, but is no success.
	finish = b.simulate("g", copyHangs)
	begin()
	succeeds(t, syscall.Kill(process(g, "b").PID, syscall.SIGKILL))
	requireError(t, "an interrupted switchover", <-result, console.CodeFailed, "restarts on its mirror")
	w.task("switch over g", tasks.Failed)
	finish()
	restarted := w.sees("restarted", mirroredOn("a")).Assignment.Restarted

	succeeds(t, second(w.client.Maintain(ctx, "a", console.MaintenanceRequest{On: true})))
	succeeds(t, second(w.client.Maintain(ctx, "a", console.MaintenanceRequest{})))
	if g = w.sees("evacuated", mirroredOn("b")); g.Assignment.Restarted != restarted {
		t.Error("maintenance has restarted the guest")
	}

	b.simulate("g", copyHangs)
	if outcome := b.shutsDown()["g"]; !strings.Contains(outcome, "it has shut down, and restarts on a") {
		t.Errorf("after a host shutdown with too little time: %s", outcome)
	}
}

func TestRestartsFollowTheStartOrder(t *testing.T) {
	t.Parallel()
	a, b, w := trio(t)
	ctx := t.Context()
	db, app := mirrorSpec(), mirrorSpec()
	db.Cmdline, app.StartAfter = "agent", []string{"db"}
	w.make("db", db, mirroredOn("a"))
	a.simulate("db", guestIsUp)
	pids := map[string]int{"db": process(w.finds("db", "runs", mirroredOn("a")), "a").PID}
	dependents := []string{"app", "unwanted", "urgent"}
	for _, name := range dependents {
		w.make(name, app, mirroredOn("a"))
		pids[name] = process(w.finds(name, "runs", mirroredOn("a")), "a").PID
	}
	waits := func(g *console.Guest) bool { return g.State == "starting" && detailHas("starts after db")(g) }

	// The dependents fail over first, while the log still has db running on the lost host.
	a.stop()
	for _, name := range dependents {
		succeeds(t, syscall.Kill(pids[name], syscall.SIGKILL))
		w.finds(name, "waits", waits)
	}
	succeeds(t, syscall.Kill(pids["db"], syscall.SIGKILL))
	w.finds("db", "boots", detailHas("restarting on b"))
	b.stop()
	b.start()
	w.knows("b", "is back", func(m console.Member) bool { return m.State == "alive" }) // start requests go only to live hosts
	w.finds("app", "waits under the next daemon", func(g *console.Guest) bool { return waits(g) && detailHas("boots on b")(g) })

	if g, err := w.client.Stop(ctx, "unwanted", console.StopRequest{}); err != nil || g.CurrentDisk != "b" {
		t.Errorf("a stop during the wait: %+v, %v", g, err)
	}
	requireError(t, "a reset during the wait", second(w.client.Reset(ctx, "app", console.ResetRequest{})), console.CodeRefused, "boots it now")
	booted := func(g *console.Guest) bool { return g.State == "solo" && g.CurrentDisk == "b" }
	succeeds(t, second(w.client.Start(ctx, "urgent", console.StartRequest{})))
	w.finds("urgent", "boots on request", booted)
	w.eventually("downtime", func() bool {
		all, _ := w.client.Coverage(ctx, "")
		return slices.ContainsFunc(all, func(c console.Coverage) bool {
			return c.Guest == "db" && slices.ContainsFunc(c.Causes, func(c availability.Cause) bool { return c.Down && c.Code == health.Restarting })
		})
	})
	w.finds("app", "still waits", waits)
	b.simulate("db", guestIsUp)
	w.finds("app", "boots", booted)
	w.finds("db", "is up", func(g *console.Guest) bool { return booted(g) && !detailHas("restarting")(g) })
}

func TestAMirrorReservesMemory(t *testing.T) {
	t.Parallel()
	a, _, _ := trio(t)
	s := mirrorSpec()
	s.MemoryBytes = sensors.ReadMemory("/proc").Total * 3 / 4 >> 10 << 20 // stand-ins use none of it
	a.make("g", s, mirroredOn("a"))
	a.make("h", s, mirroredOn("a"))
	g, err := a.client.Create(t.Context(), console.CreateRequest{Name: "small", Spec: spec(), DryRun: true})
	if err != nil || len(g.Warnings) != 1 || !strings.Contains(g.Warnings[0], "of memory") {
		t.Errorf("another guest on the mirrors' host: %+v, %v", g, err)
	}
	a.eventually("an alarm", func() bool { return strings.Contains(a.alarms(), "b: mirrored guests need") })
}
