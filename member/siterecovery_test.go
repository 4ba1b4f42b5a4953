package member

import (
	"bytes"
	"crypto/rand"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/backup/restorepoint"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/cluster/site"
	"github.com/pollux-ha/pollux/console"
)

// plansGuest starts a guest with a backup plan. Its backups hold the returned random data.
func (s loneSite) plansGuest(name string, size, fullEvery int, nics ...raftstate.NetSpec) []byte {
	s.t.Helper()
	guest, disk := spec(), make([]byte, size)
	rand.Read(disk)
	guest.Hosts, guest.Disks[0].SizeBytes, guest.Nets = []string{s.cfg.Name}, uint64(size), nics
	s.make(name, guest, runsOn(s.cfg.Name))
	s.ok(nil, os.WriteFile(filepath.Join(s.plans, backupHolds+name), disk, 0o600))
	plan := console.BackupPlan{Directory: s.plans, When: "daily " + time.Now().UTC().Add(12*time.Hour).Format("15:04"), Keep: 9, FullEvery: fullEvery}
	s.ok(s.client.SetBackupPlan(s.t.Context(), name, console.SetBackupPlanRequest{BackupPlan: plan}))
	return disk
}

func (s loneSite) runsPlan(guest string) {
	s.t.Helper()
	s.ok(s.client.RunBackupPlan(s.t.Context(), guest, console.BackupOrder{}))
}

func (s loneSite) losesPower() {
	s.stop()
	killAll(s.machine)
}

func (s loneSite) dryRun(r console.SiteTakeoverRequest) site.Taken {
	s.t.Helper()
	r.DryRun = true
	plan, err := s.client.TakeOverSite(s.t.Context(), "north", r)
	s.ok(nil, err)
	return plan.Guests[0]
}

// beatsNow brings the next heartbeat forward by changing a setting.
func (s loneSite) beatsNow(line *wan) {
	s.t.Helper()
	r := console.SetSiteRequest{SiteSettings: console.SiteSettings{Name: "there", MaxAgeSeconds: 999, To: &console.SiteTo{Address: line.address}}}
	s.eventually("the other site answers", func() bool { return second(s.client.SetSite(s.t.Context(), r)) == nil })
}

func hasArrived(c site.Copy) bool { return !c.Time.IsZero() }

// The second site has two hosts, and revokes the token before it takes over.
func TestAReturningSiteDoesNotBootGuestsThatWereTakenOver(t *testing.T) {
	t.Parallel()
	ctx, north, south := t.Context(), newLoneSite(t, "a"), newLoneSite(t, "c")
	joinAs(t, south.machine, "d", "host").catchesUp()
	north.plansGuest("g", 1<<16, 1)
	north.sendsTo(south, "north", console.SiteFrom{})
	north.runsPlan("g")
	north.copyOf("g", "it was sent", hasArrived)
	before := north.finds("g", "it runs", runsOn("a")).Assignment.Primary
	north.losesPower()

	south.ok(south.client.RevokeSite(ctx, "north", console.SiteOrder{}))
	south.ok(south.client.TakeOverSite(ctx, "north", console.SiteTakeoverRequest{Confirm: "north"}))
	north.start()
	south.finds("g", "it has a replica and its plan", func(g *console.Guest) bool { return g.Replica == "d" && deref(g.Backups).Plan != nil })
	north.siteAlarm(alarms.SiteTakenOver, "none boots here")
	held := north.finds("g", "its status shows why", func(g *console.Guest) bool { return strings.Contains(g.Detail, "has taken over") })
	if held.Assignment.Primary != before {
		t.Errorf("the guest has booted: %+v", held.Assignment)
	}
	north.ok(north.client.RemoveSite(ctx, "there", console.SiteOrder{}))
	north.finds("g", "it boots", func(g *console.Guest) bool { return g.State == "solo" })
}

func TestGuestsBootWithAnAlarmIfTheOtherSiteIsUnreachable(t *testing.T) {
	t.Parallel()
	north, south := newLoneSite(t, "a"), newLoneSite(t, "c")
	north.plansGuest("g", 1<<16, 1)
	line := north.sendsTo(south, "north", console.SiteFrom{})
	north.losesPower()
	line.left.Store(0)
	north.start()
	north.finds("g", "it waits", func(g *console.Guest) bool { return strings.Contains(g.Detail, "for the site there") })
	north.siteAlarm(alarms.SiteUnchecked, "without a reply")
	north.finds("g", "it boots", func(g *console.Guest) bool { return g.State == "solo" })
	line.left.Store(1 << 40)
	north.beatsNow(line)
	north.copyOf("g", "the site has replied", func(c site.Copy) bool { return !c.Unchecked })
}

func TestASmallCopyOvertakesALargeOneAndADeletedGuestIsLeftOut(t *testing.T) {
	t.Parallel()
	ctx, north, south := t.Context(), newLoneSite(t, "a"), newLoneSite(t, "c")
	north.plansGuest("g", 1<<16, 1)
	north.plansGuest("large", 32<<20, 1)
	to := console.SiteTo{Address: north.sendsTo(south, "north", console.SiteFrom{}).address, RateBytes: 1 << 20}
	north.ok(north.client.SetSite(ctx, console.SetSiteRequest{Reset: true, SiteSettings: console.SiteSettings{Name: "there", To: &to}}))
	north.runsPlan("large")
	north.copyOf("large", "it is being sent", func(c site.Copy) bool { return c.Sending })
	north.runsPlan("g")
	north.copyOf("g", "it was sent", hasArrived)
	north.copyOf("large", "it is still being sent", func(c site.Copy) bool { return c.Sending })

	existed := time.Now()
	north.halts("g")
	north.ok(north.client.Delete(ctx, "g", console.DeleteRequest{Confirm: "g"}))
	south.copyOf("g", "the deletion is known", func(c site.Copy) bool { return c.Deleted })
	if g := south.dryRun(console.SiteTakeoverRequest{}); !g.Deleted || g.Waits() {
		t.Errorf("%+v", g)
	}
	for _, r := range []console.SiteTakeoverRequest{{Guests: []string{"g"}}, {Before: existed}} {
		if g := south.dryRun(r); !g.Waits() {
			t.Errorf("%+v: %+v", r, g)
		}
	}
}

// listsCopies waits until the site copies among g's restore points have these states, oldest first.
func (s loneSite) listsCopies(want ...restorepoint.Status) {
	s.t.Helper()
	s.eventually("the copies are listed", func() bool {
		list, err := s.client.RestorePoints(s.t.Context(), "g")
		if err != nil {
			return false
		}
		copies := slices.DeleteFunc(list.Points, func(p restorepoint.Point) bool { return p.Kind != restorepoint.SiteCopy })
		return slices.EqualFunc(copies, want, func(p restorepoint.Point, status restorepoint.Status) bool { return p.Status == status })
	})
}

// corrupts flips a byte of the disk's data in an image.
func (s loneSite) corrupts(image string, disk []byte) {
	s.t.Helper()
	data, err := os.ReadFile(image)
	s.ok(nil, err)
	data[bytes.Index(data, disk[:64])]++
	s.ok(nil, os.WriteFile(image, data, 0o600))
}

func TestDamageAtTheSecondSite(t *testing.T) {
	t.Parallel()
	const good, damaged, remote = restorepoint.Good, restorepoint.Damaged, restorepoint.Remote
	ctx, north, south := t.Context(), newLoneSite(t, "a"), newLoneSite(t, "c")
	disk := north.plansGuest("g", 1<<16, 1)
	north.sendsTo(south, "north", console.SiteFrom{})
	var images []string
	for n := 1; n <= 3; n++ {
		north.runsPlan("g")
		images = append(images, south.gets("north", n))
		north.listsCopies(slices.Repeat([]restorepoint.Status{remote}, n)...)
	}

	// The first two series have expired. Reading back the third finds damage, so the second stays.
	south.stop()
	south.corrupts(images[2], disk)
	south.start()
	south.eventually("the catalogue is loaded", func() bool { return second(south.client.RestorePoints(ctx, "g")) == nil })
	running := time.Now() // ages count only while the cluster runs
	brief := console.SiteSettings{Name: "north", From: &console.SiteFrom{Directory: south.depot, QuotaBytes: 1 << 30, KeepSeconds: 1}}
	south.eventually("the retention is shorter than the copies' age", func() bool {
		return time.Since(running) > 2*time.Second && second(south.client.SetSite(ctx, console.SetSiteRequest{Reset: true, SiteSettings: brief, AllowDeletion: true})) == nil
	})
	south.listsCopies(good, damaged)

	// The next heartbeat has the sender begin a new series.
	north.sendsTo(south, "north", console.SiteFrom{})
	north.listsCopies(remote, damaged, remote)

	south.corrupts(south.gets("north", 3), disk)
	failoverRequest := console.SiteTakeoverRequest{Confirm: "north"}
	south.ok(south.client.TakeOverSite(ctx, "north", failoverRequest))
	south.eventually("the failed failover names the good copy", func() bool {
		all, err := south.client.Sites(ctx)
		return err == nil && strings.Contains(all[0].Takeover[0].Error, "newest good copy is g.0002.")
	})
	if g := south.dryRun(failoverRequest); !g.Older || !strings.Contains(g.Warnings[0], "newer copy g.0004.") {
		t.Errorf("%+v", g)
	}
	requireError(t, "an older copy", second(south.client.TakeOverSite(ctx, "north", failoverRequest)), console.CodeNeedsConfirmation, "is damaged")
	failoverRequest.AcceptOlder = []string{"g"}
	south.ok(south.client.TakeOverSite(ctx, "north", failoverRequest))
	south.finds("g", "it runs", runsOn("c"))
	north.ok(north.client.RemoveSite(ctx, "there", console.SiteOrder{}))
	north.listsCopies()
}
