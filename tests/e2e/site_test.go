package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/drill"
	"github.com/pollux-ha/pollux/cluster/incident"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/tools/testbed"
)

func (p *sitePair) awaitAlarm(h siteHost, code string, raised bool) {
	p.t.Helper()
	p.await(fmt.Sprintf("the alarm %s on %s to be %t", code, h.Name, raised), func() bool {
		time.Sleep(200 * time.Millisecond)
		all, err := console.NewClient(h.socket).Alarms(p.t.Context())
		return err == nil && raised == slices.ContainsFunc(all, func(a alarms.Alarm) bool { return a.Code == code })
	})
}

// awaitSiteIncident waits for the incident of a site failover in which all guests have started.
func (p *sitePair) awaitSiteIncident(h siteHost, guests int) (found console.Incident) {
	p.t.Helper()
	p.await("the incident on "+h.Name, func() bool {
		time.Sleep(200 * time.Millisecond)
		list, err := console.NewClient(h.socket).Incidents(p.t.Context(), console.IncidentsQuery{})
		return err == nil && slices.ContainsFunc(list.Incidents, func(i console.Incident) bool {
			found = i
			return i.Cause == incident.SiteLost && len(i.Effects) == guests &&
				(h != p.south || !slices.ContainsFunc(i.Effects, func(e incident.Effect) bool { return e.PauseUS == 0 }))
		})
	})
	return found
}

// The guests fail over with one command and come back with another. They keep their settings and locked snapshots, and
// the first site keeps what it had not sent.
func TestTwentyGuestsFailOverAndBack(t *testing.T) {
	if !session(t) {
		return
	}
	const guests = 20
	p := newSitePair(t, "")
	north, south := p.north[0], p.south
	name := func(n int) string { return fmt.Sprintf("g%02d", n) }
	each := func(command ...string) {
		for n := range guests {
			p.ask(n, command...)
		}
	}
	expect := func(want string) {
		t.Helper()
		for n := range guests {
			if got := p.ask(n, "GET", "k").Text; got != want {
				t.Errorf("%s has %q, not %q", name(n), got, want)
			}
		}
	}
	for n := range guests {
		p.addLedger(name(n), n, "--disk", "size=16M", "--hosts", map[bool]string{true: "a,b", false: "a"}[n == 0])
	}
	north.run("guest", "set", "g01", "--start-after", "g02")
	north.run("guest", "snapshot", "schedule", "g01", "--when", "every 1m", "--keep", "20m", "--lock", "20m")
	p.link("--rpo", "15s")
	each("SET", "k", "sent")
	p.awaitStandbys(guests)
	if out, err := south.try("site", "takeover", "north", "--yes"); err == nil || !strings.Contains(fmt.Sprint(out, err), "site move") {
		t.Fatalf("a failover from a site that is sending: %v\n%s", err, out)
	}

	var locked string
	p.await("a locked snapshot", func() bool {
		time.Sleep(200 * time.Millisecond)
		list, err := console.NewClient(north.socket).RestorePoints(t.Context(), "g01")
		if p.must(err); len(list.Points) > 0 {
			locked = list.Points[0].ID
		}
		return locked != ""
	})

	p.must(south.Cut(testbed.Silent, testbed.Cluster))
	each("SET", "k", "unsent")
	p.powerOff(p.north...)
	lost := time.Now()
	south.run("site", "takeover", "north", "--yes")
	expect("sent")
	each("SET", "k", "south")
	for _, e := range p.awaitSiteIncident(south, guests).Effects {
		if down := time.Duration(e.PauseUS) * time.Microsecond; e.LostSince.IsZero() || e.LostSince.After(lost) || e.At.Add(-down).After(lost) || down > time.Since(lost)+time.Minute {
			t.Errorf("the site was lost at %v: %+v", lost, e)
		}
	}
	south.says("why g03", "declared the site north lost", "Acknowledged writes are lost: of g03 since")
	p.await("the downtime in the report", func() bool { return strings.Contains(south.run("report"), "down: the site north was lost") })

	p.must(south.Reconnect(testbed.Cluster))
	for _, h := range p.north {
		h.start()
	}
	p.awaitSiteIncident(north, guests)
	p.await("the offer to take the guests back", func() bool { return south.site("north-return").Paused })
	south.run("site", "move", "north", "--yes")
	expect("south")
	north.says("guest restore-points g01", locked, "unsent-")
	g, err := console.NewClient(north.socket).Guest(t.Context(), "g01")
	if p.must(err); !slices.Equal(g.Spec.StartAfter, []string{"g02"}) || g.Spec.Nets[0].Bridge != "lan" {
		t.Errorf("its settings: %+v", g.Spec)
	}

	// Copying resumes by itself.
	each("SET", "k", "back")
	p.awaitStandbys(guests)
	p.awaitAlarm(north, alarms.SiteTakenOver, false)
	north.run("site", "move", "south", "--yes")
	expect("back")
}

// Changes of a guest's hardware follow it in both directions, and moves leave nothing behind.
func TestMovesWithChangedHardware(t *testing.T) {
	if !session(t) {
		return
	}
	p := newSitePair(t, "")
	north, south := p.north[0], p.south
	p.addLedger("g", 0, "--disk", "size=16M", "--disk", "size=8M", "--hosts", "a,b")
	p.link("--rpo", "5s")
	expect := func(h siteHost, value, want string) {
		t.Helper()
		if got := p.ask(0, "GETSET", "k", h.Name).Text; got != value {
			t.Errorf("on %s it has %q, not %q", h.Name, got, value)
		}
		g, err := console.NewClient(h.socket).Guest(t.Context(), "g")
		p.must(err)
		if got := fmt.Sprint(g.Spec.MemoryBytes>>20, g.Spec.DiskBytes(), len(g.Spec.Nets)); got != want {
			t.Errorf("on %s it has the hardware %s, not %s", h.Name, got, want)
		}
	}
	change := func(h siteHost, options ...string) {
		h.run("guest", "stop", "g", "--yes")
		h.run(append([]string{"guest", "set", "g"}, options...)...)
		h.run("guest", "start", "g")
	}
	p.ask(0, "SET", "k", "a")
	north.run("site", "move", "south", "--yes")
	expect(south, "a", "32 [16777216 8388608] 1")
	if out, err := south.try("guest", "rename", "g", "h"); err == nil || !strings.Contains(fmt.Sprint(out, err), "knows it by this name") {
		t.Errorf("a rename at the other site: %v\n%s", err, out)
	}
	p.await("the return link", func() bool { return south.site("north-return").To != nil })
	p.addLedger("new", 1, "--disk", "size=16M", "--hosts", "a")
	p.ask(1, "PING")

	change(south, "--memory", "48M", "--remove-disk", "1", "--add-net", "bridge=office", "--yes")
	south.run("site", "move", "north", "--yes")
	expect(north, "s", "48 [16777216] 2")
	if points := north.run("guest", "restore-points", "g"); strings.Contains(points, "unsent") {
		t.Errorf("after planned moves:\n%s", points)
	}

	change(north, "--memory", "64M", "--disk-size", "0=32M", "--add-disk", "size=4M")
	p.ask(0, "PING")
	p.awaitStandbys(2)
	p.powerOff(p.north...)
	south.run("site", "takeover", "north", "--yes")
	expect(south, "a", "64 [33554432 4194304] 2")
}

func TestSiteTest(t *testing.T) {
	if !session(t) {
		return
	}
	dir := t.TempDir()
	// It succeeds if the test's guests have the data and take writes, and waits for a gate if there is one.
	script := fmt.Sprintf(`[ "$(redis-cli -h $POLLUX_ADDRESS get k)" = real ] && redis-cli -h %s ping && [ ! -e %s/gate ] && redis-cli -h $POLLUX_ADDRESS set k test`, ledgerAddress(0), dir)
	p := newSitePair(t, fmt.Sprintf("drills.commands.check = [\"/bin/sh\", \"-c\", %q]", script))
	north, south := p.north[0], p.south
	for n, name := range []string{"db", "app", "idle", "broken", "retired"} {
		p.addLedger(name, n, "--disk", "size=16M", "--hosts", "a")
		p.ask(n, "SET", "k", "real")
	}
	north.run("guest", "set", "app", "--start-after", "db")
	north.run("guest", "stop", "retired", "--yes")
	p.probeWith("db", 0, "--probe", "tcp:6379")
	p.probeWith("app", 1, "--probe", "tcp:6379", "--probe", "command:check")
	p.probeWith("broken", 3, "--probe", "tcp:80", "--timeout", "3s")
	p.link("--rpo", "5s")
	p.awaitStandbys(5)
	outcomes := func(report console.SiteTest) string {
		all := []string{string(report.State)}
		for _, g := range report.Guests {
			all = append(all, fmt.Sprint(g.Guest, " ", g.State, " ", g.Probes))
		}
		return strings.Join(all, ", ")
	}
	if report := p.siteTest(); outcomes(report) != "failed, app passed 2, broken failed 1, db passed 1, idle passed 0" || !strings.Contains(report.Reason, "tcp:80") {
		t.Errorf("%+v", report)
	}
	south.says("events", "a test of the site north with app on s ended: passed: 2 probes succeeded")

	// A test keeps its point in time while updates arrive, and the real guests don't notice it.
	p.must(os.WriteFile(filepath.Join(dir, "gate"), nil, 0o600))
	south.run("site", "test", "north", "--guest", "app,db", "--no-wait")
	p.await("db to pass", func() bool { return outcomes(*south.site("north").Test) == "probing, app probing 2, db passed 1" })
	if old := p.ask(0, "GETSET", "k", "later").Text; old != "real" || p.ask(1, "GET", "k").Text != "real" {
		t.Errorf("a test has changed a real guest: %q", old)
	}
	p.awaitStandbys(5)
	p.must(os.Remove(filepath.Join(dir, "gate")))
	p.await("the test to pass", func() bool { return south.site("north").Test.State == drill.Passed })

	// It can be stopped, and does not outlive its daemon.
	p.must(os.WriteFile(filepath.Join(dir, "gate"), nil, 0o600))
	for reason, abort := range map[string]func(){
		"cancelled": func() {
			tasks, err := console.NewClient(south.socket).Tasks(t.Context(), console.TasksQuery{})
			p.must(err)
			south.run("tasks", "stop", tasks.Tasks[0].ID)
		},
		"has stopped": func() { p.powerOff(south); south.start() },
	} {
		p.insist(south, "site", "test", "north", "--guest", "app", "--no-wait")
		abort()
		p.await("the test to be aborted: "+reason, func() bool {
			last := south.site("north").Test
			return last != nil && last.State == drill.Aborted && strings.Contains(last.Reason, reason)
		})
	}

	// Both sites learn what would keep a guest from starting.
	south.run("site", "accept", "north", "--bridge", "lan=")
	p.awaitAlarm(north, alarms.SiteNotReady, true)
	south.run("site", "test", "north", "--schedule", "every 1m", "--guest", "db")
	p.awaitAlarm(south, alarms.SiteUntested, true)
	south.run("site", "accept", "north", "--bridge", "lan=office")
	p.awaitAlarm(north, alarms.SiteNotReady, false)

	// A move takes priority, and finds the disks as the real guests have left them.
	p.insist(south, "site", "test", "north", "--guest", "app", "--no-wait")
	north.run("site", "move", "south", "--yes")
	if last := south.site("north").Test; last.State != drill.Aborted || p.ask(0, "GET", "k").Text != "later" || p.ask(1, "GET", "k").Text != "real" {
		t.Errorf("after the move: %+v", last)
	}
}
