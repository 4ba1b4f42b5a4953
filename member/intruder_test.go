package member

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/backup/restorepoint"
	"github.com/pollux-ha/pollux/console"
)

var (
	intruderSeed  = flag.Uint64("intruder.seed", 1, "seed of TestIntruderDeletesNothingProtected")
	intruderSteps = flag.Int("intruder.steps", 60, "its number of operations")
)

// longLock outlasts the test, but not a clock jump.
const longLock = 24 * 3600

// victim is a site, with a model of the points that it must keep. The model does not read the points' locks.
type victim struct {
	loneSite
	admin  *console.Client
	skew   atomic.Int64
	holds  map[bool]bool // by HoldRequest.All
	locked map[string]console.RestorePoint
	held   map[string]console.RestorePoint
	seen   map[string]bool
}

func newVictim(t *testing.T, host string) *victim {
	v := &victim{loneSite: newLoneSite(t, host), holds: map[bool]bool{}, seen: map[string]bool{}, locked: map[string]console.RestorePoint{}, held: map[string]console.RestorePoint{}}
	v.cfg.Clock = func() time.Time { return time.Now().Add(time.Duration(v.skew.Load())) }
	v.restart()
	user, err := v.client.AddUser(t.Context(), console.AddUserRequest{Name: "admin", Role: "administrator"})
	v.ok(nil, err)
	v.admin, err = console.NewUserClient(host+"@"+v.cfg.APIAddress, user.Token)
	v.ok(nil, err)
	return v
}

func (v *victim) restart() {
	v.stop()
	v.start()
	v.catchesUp()
}

// locks returns a function that reports whether the current settings lock a point.
func (v *victim) locks() func(console.RestorePoint) bool {
	sites, err := v.client.Sites(v.t.Context())
	v.ok(nil, err)
	g, _ := v.client.Guest(v.t.Context(), "g")
	return func(p console.RestorePoint) bool {
		_, policy, _ := strings.Cut(p.Directory, "@")
		switch {
		case p.Kind == restorepoint.SiteCopy:
			return len(sites) == 1 && sites[0].From.LockSeconds == longLock
		case g == nil:
			return false
		case p.Kind == restorepoint.Backup:
			return g.Backups != nil && g.Backups.Plan != nil && g.Backups.Plan.LockSeconds == longLock && g.Backups.Policy == policy
		}
		return strings.HasPrefix(p.Name, "planned-") && g.SnapshotSchedule != nil && g.SnapshotSchedule.Plan.LockSeconds == longLock
	}
}

// beingRemoved reports whether a snapshot that is still listed is gone from its host's snapshot store.
func (v *victim) beingRemoved(p console.RestorePoint) bool {
	_, err := os.Stat(p.Directory)
	return err != nil
}

func (v *victim) check() {
	v.t.Helper()
	locks, listed, onHold := v.locks(), map[string]bool{}, v.holds[true] || v.holds[false]
	if !onHold {
		clear(v.held)
	}
	for _, p := range v.listed() {
		if listed[p.ID] = true; p.Offsite || p.Deleting() {
			continue
		}
		if v.seen[p.ID] = true; p.Name != "" && !p.Expires.IsZero() && v.beingRemoved(p) {
			continue
		}
		if locks(p) {
			v.locked[p.ID] = p
		}
		if onHold {
			v.held[p.ID] = p
		}
	}
	for why, points := range map[string]map[string]console.RestorePoint{"locked": v.locked, "held": v.held} {
		for _, p := range points {
			if images, _ := filepath.Glob(p.Directory + "/g-disk0.[0-9]*"); !listed[p.ID] || len(images) < p.Number {
				v.t.Fatalf("%s was %s; listed: %t, images: %v", p.Label(), why, listed[p.ID], images)
			}
		}
	}
}

// intruder is an administrator of both sites, who also controls their time server.
type intruder struct {
	*rand.Rand
	north, south *victim
}

func (i intruder) lock() int64     { return []int64{0, 0, 1, longLock}[i.IntN(4)] }
func (i intruder) coin() bool      { return i.IntN(2) == 0 }
func (i intruder) either() *victim { return []*victim{i.north, i.north, i.south}[i.IntN(3)] }

func (i intruder) plan(lock int64) console.BackupPlan {
	return console.BackupPlan{Directory: i.north.plans, When: "every 366d", Keep: 1, FullEvery: 1 + i.IntN(2), LockSeconds: lock}
}

func (i intruder) setPlan(ctx context.Context, lock int64) error {
	return second(i.north.admin.SetBackupPlan(ctx, "g", console.SetBackupPlanRequest{Reset: true, BackupPlan: i.plan(lock), AllowDeletion: true}))
}

func (i intruder) schedule(ctx context.Context, lock int64) error {
	plan := console.SnapshotPlan{When: "every 366d", KeepSeconds: max(1, lock), LockSeconds: lock}
	return second(i.north.admin.ScheduleSnapshots(ctx, "g", console.ScheduleSnapshotsRequest{Reset: true, SnapshotPlan: plan, AllowDeletion: true}))
}

func (i intruder) accept(ctx context.Context, lock int64) error {
	from := &console.SiteFrom{Directory: i.south.depot, QuotaBytes: 1 << 30, KeepSeconds: 1, LockSeconds: lock}
	set, err := i.south.admin.SetSite(ctx, console.SetSiteRequest{Reset: true, SiteSettings: console.SiteSettings{Name: "north", From: from}, AllowDeletion: true})
	if err != nil {
		return err
	}
	to := &console.SiteTo{Address: i.south.cfg.APIAddress}
	return second(i.north.admin.SetSite(ctx, console.SetSiteRequest{SiteSettings: console.SiteSettings{Name: "south", To: to}, Token: set.Token}))
}

// act performs a random operation, which may be refused.
func (i intruder) act(ctx context.Context) (name string, err error) {
	n, c := i.north, i.north.admin
	switch i.IntN(24) {
	case 0, 1:
		return "set plan", i.setPlan(ctx, i.lock())
	case 2:
		return "remove plan", second(c.RemoveBackupPlan(ctx, "g", console.BackupOrder{}))
	case 3:
		return "set policy", second(c.SetBackupPolicy(ctx, console.SetBackupPolicyRequest{Reset: true, BackupPolicy: console.BackupPolicy{Name: "all", Plan: i.plan(i.lock())}, AllowDeletion: true}))
	case 4:
		return "remove policy", second(c.RemoveBackupPolicy(ctx, "all", console.BackupOrder{}))
	case 5:
		return "adopt", second(c.AdoptBackups(ctx, "g", console.BackupOrder{}))
	case 6:
		return "schedule", i.schedule(ctx, i.lock())
	case 7:
		return "unschedule", second(c.ScheduleSnapshots(ctx, "g", console.ScheduleSnapshotsRequest{}))
	case 8:
		return "snapshot", second(c.Snapshot(ctx, "g", console.SnapshotRequest{Snapshot: fmt.Sprint("s", i.Uint32()), KeepSeconds: 1}))
	case 9, 10:
		for _, p := range n.listed() {
			if p.Name != "" {
				err = errors.Join(err, second(c.DeleteSnapshot(ctx, "g", console.DeleteSnapshotRequest{Snapshot: p.Name})))
			}
		}
		return "delete snapshots", err
	case 11:
		return "accept site", i.accept(ctx, i.lock())
	case 12:
		return "replace site", errors.Join(second(i.south.admin.RemoveSite(ctx, "north", console.SiteOrder{})), i.accept(ctx, 0))
	case 13, 14, 15:
		return "toggle hold", i.either().toggleHold(ctx, i.coin())
	case 16, 17:
		i.either().skew.Store(int64(i.IntN(21)-10) * int64(365*24*time.Hour))
		return "clock jump", nil
	case 18:
		i.either().restart()
		return "restart", nil
	case 19:
		n.halts("g")
		if err = second(c.Delete(ctx, "g", console.DeleteRequest{Confirm: "g"})); err == nil {
			guest := spec()
			guest.Hosts = []string{"a"}
			n.make("g", guest, runsOn("a"))
		} else {
			n.ok(c.Start(ctx, "g", console.StartRequest{}))
		}
		return "recreate guest", err
	}
	if err = second(c.RunBackupPlan(ctx, "g", console.BackupOrder{})); err == nil {
		n.sees("the backup has ended", func(g *console.Guest) bool { return !g.Backups.Wanted || g.Backups.Failure != nil })
	}
	return "back up", err
}

func (v *victim) toggleHold(ctx context.Context, all bool) error {
	r, send := console.HoldRequest{All: all}, v.admin.PlaceHold
	if v.holds[true] || v.holds[false] {
		r.All, send = v.holds[true], v.admin.ReleaseHold
	}
	if !r.All {
		r.Guest = "g"
	}
	_, err := send(ctx, r)
	if err == nil {
		v.holds[r.All] = !v.holds[r.All]
	}
	return err
}

func TestIntruderDeletesNothingProtected(t *testing.T) {
	t.Parallel()
	ctx, north, south := t.Context(), newVictim(t, "a"), newVictim(t, "c")
	i := intruder{rand.New(rand.NewPCG(*intruderSeed, 0)), north, south}
	north.plansGuest("g", 1<<20, 1)
	north.ok(nil, errors.Join(i.setPlan(ctx, longLock), i.accept(ctx, longLock)))
	north.completesPlan()
	want := 2
	if *intruderSeed%2 == 1 { // a locked snapshot keeps the guest from being deleted
		want++
		north.ok(nil, i.schedule(ctx, longLock))
	}
	check := func() { north.check(); south.check() }
	north.eventually("each kind of point is locked", func() bool { check(); return len(north.locked)+len(south.locked) == want })
	for range *intruderSteps {
		t.Log(i.act(ctx))
		check()
	}

	// Retention still deletes what is not protected, even next to what is.
	for _, v := range []*victim{north, south} {
		if v.skew.Store(int64(11 * 365 * 24 * time.Hour)); v.holds[true] || v.holds[false] {
			v.ok(nil, v.toggleHold(ctx, false))
		}
		clear(v.seen)
	}
	north.ok(nil, errors.Join(i.setPlan(ctx, 0), i.accept(ctx, 0)))
	for _, v := range []*victim{north, south} {
		v.eventually("an unprotected point is deleted", func() bool {
			north.client.RunBackupPlan(ctx, "g", console.BackupOrder{}) // refused while one is running
			north.sees("the backup has ended", func(g *console.Guest) bool { return !g.Backups.Wanted })
			check()
			return len(v.seen) > len(slices.DeleteFunc(v.listed(), func(p console.RestorePoint) bool { return !v.seen[p.ID] }))
		})
	}
	t.Logf("%d and %d locked points survived", len(north.locked), len(south.locked))
}
