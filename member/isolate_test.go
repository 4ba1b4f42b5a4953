package member

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/vishvananda/netlink"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/backup/restorepoint"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/cluster/site"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/fencing/uplink/uplinktest"
)

// withBridges reruns the test in a network namespace with these bridges, and reports whether this is that run.
func withBridges(t *testing.T, names ...string) bool {
	t.Helper()
	if !uplinktest.Alone(t, 2*limit) {
		return false
	}
	uplinktest.Must(t, netlink.LinkSetUp(uplinktest.Find(t, "lo")))
	for _, name := range names {
		uplinktest.Bridge(t, name)
	}
	return true
}

func disconnected(g *console.Guest) bool { return len(g.Spec.Connected()) == 0 }

func TestCopiesOfAGuestInServiceAreDisconnected(t *testing.T) {
	t.Parallel()
	if !withBridges(t, "lan", "lab") {
		return
	}
	s := newLoneSite(t, "a")
	s.stop()
	s.cfg.Bridges = map[string]string{"test": "lan"}
	s.start()
	s.catchesUp()
	s.plansGuest("g", 1<<20, 1, raftstate.NetSpec{MAC: "52:54:00:00:00:01", Bridge: "lan", VLAN: 20})
	clone := func(r console.RestoreRequest, want bool) {
		t.Helper()
		begun, err := s.client.Clone(t.Context(), "g", r)
		s.does(begun, err)
		if g := s.finds(r.As, "it exists", func(*console.Guest) bool { return true }); disconnected(g) != want || begun.Isolated != want {
			t.Errorf("clone %s: NICs %+v, answer %+v", r.As, g.Spec.Nets, begun)
		}
	}
	clone(console.RestoreRequest{As: "default"}, true)
	clone(console.RestoreRequest{As: "same-device", Bridge: "test"}, true)
	clone(console.RestoreRequest{As: "trunk", Bridge: "lan/trunk"}, true)
	clone(console.RestoreRequest{As: "other-vlan", Bridge: "lan/30"}, false)
	clone(console.RestoreRequest{As: "other-device", Bridge: "lab"}, false)
	clone(console.RestoreRequest{As: "told", Connected: true}, false)
	s.halts("g")
	clone(console.RestoreRequest{As: "of-template"}, false)
}

func TestGuestsThatBootedUncheckedAreDisconnectedAfterASiteFailover(t *testing.T) {
	t.Parallel()
	if !withBridges(t, "lan", "south") {
		return
	}
	ctx, north, south := t.Context(), newLoneSite(t, "a"), newLoneSite(t, "c")
	north.plansGuest("g", 1<<16, 1, raftstate.NetSpec{MAC: "52:54:00:00:00:01", Bridge: "lan"})
	line := north.sendsTo(south, "north", console.SiteFrom{})
	north.runsPlan("g")
	north.copyOf("g", "it was sent", hasArrived)
	south.copyOf("g", "it has arrived", hasArrived)
	folders, err := filepath.Glob(filepath.Join(south.depot, "north", "g", "g.*"))
	south.ok(nil, err)
	if probe, err := south.client.Restore(ctx, "g", console.RestoreRequest{Directory: folders[0], As: "probe", DryRun: true}); err != nil || !probe.Isolated {
		t.Errorf("a test restore while the first site runs: %+v, %v", probe, err)
	}
	rehearsal, err := south.client.Restore(ctx, "g", console.RestoreRequest{Directory: folders[0], DryRun: true})
	if err != nil || !rehearsal.Isolated || !strings.Contains(strings.Join(rehearsal.Warnings, " "), "no backup plan") {
		t.Errorf("a rehearsal must not back up into the original's directory: %+v, %v", rehearsal, err)
	}

	north.losesPower()
	line.left.Store(0)
	south.ok(south.client.TakeOverSite(ctx, "north", console.SiteTakeoverRequest{Confirm: "north", Bridges: map[string]string{"lan": "south"}}))
	south.finds("g", "it runs connected", func(g *console.Guest) bool { return g.State == "solo" && !disconnected(g) })
	north.start()
	north.siteAlarm(alarms.SiteUnchecked, "without a reply")
	north.finds("g", "it boots", func(g *console.Guest) bool { return g.State == "solo" && !disconnected(g) })
	line.left.Store(1 << 40)
	north.finds("g", "it is disconnected", disconnected)
	north.copyOf("g", "an operator can reconnect it", func(c site.Copy) bool { return c.TakenOver && !c.Unchecked })
}

func TestBackupsOfACopyOnAnotherClusterAreNotTheOriginals(t *testing.T) {
	t.Parallel()
	ctx, production, test := t.Context(), newLoneSite(t, "a"), newLoneSite(t, "c")
	backedUp := func(s loneSite) (own restorepoint.Point) {
		t.Helper()
		s.eventually("its backup is listed", func() bool {
			list, err := s.client.RestorePoints(ctx, "g")
			for i := 0; err == nil && i < len(list.Points); i++ {
				if p := list.Points[i]; p.Status == restorepoint.Good && slices.Contains(p.Hosts, s.cfg.Name) && p.Time.After(own.Time) {
					own = p
				}
			}
			return own.ID != ""
		})
		return own
	}
	production.plansGuest("g", 1<<16, 1)
	production.runsPlan("g")
	original := backedUp(production)
	test.does(test.client.Restore(ctx, "g", console.RestoreRequest{Directory: production.plans}))
	test.eventually("the copy has the plan", func() bool { return second(test.client.RunBackupPlan(ctx, "g", console.BackupOrder{})) == nil })
	var forked restorepoint.Point
	test.eventually("the copy is backed up", func() bool { forked = backedUp(test); return forked.Cluster != original.Cluster })

	production.halts("g")
	newest, err := production.client.Restore(ctx, "g", console.RestoreRequest{Directory: production.plans, DryRun: true})
	if err != nil || newest.Point != original.ID {
		t.Errorf("the newest backup: %+v, %v; want %s", newest, err, original.ID)
	}
	request := console.RestoreRequest{Directory: forked.Directory, DryRun: true}
	requireError(t, "the copy's backup", second(production.client.Restore(ctx, "g", request)), console.CodeRefused, "on another cluster")
	request.OtherGuest = true
	production.ok(production.client.Restore(ctx, "g", request))
}
