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

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/site"
	"github.com/pollux-ha/pollux/console"
)

// loneSite is a cluster of one host, with directories for its own backups and for another site's copies.
type loneSite struct {
	*machine
	plans, depot string
}

func newLoneSite(t *testing.T, host string, configure ...func(*config.Config)) loneSite {
	top, err := os.MkdirTemp("/var/tmp", "pollux-site") // no host lets people write into a file system of its own, as the test's is
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(top) })
	s := loneSite{newMachine(t, host), filepath.Join(top, "plans"), filepath.Join(top, "depot")}
	s.cfg.APIAddress = freeAddress(t)
	for _, change := range configure {
		change(s.cfg)
	}
	s.ok(Init(s.cfg))
	s.ok(nil, os.Mkdir(s.plans, 0o700))
	s.ok(nil, os.Mkdir(s.depot, 0o700))
	s.start()
	s.catchesUp()
	return s
}

func (s loneSite) ok(_ any, err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

// sendsTo has the copies of this site go to another one, which knows it by a name.
func (s loneSite) sendsTo(other loneSite, name string, from console.SiteFrom) *wan {
	s.t.Helper()
	from.Directory, from.QuotaBytes = other.depot, 1<<30
	var set *console.SiteSet
	other.eventually("it takes copies, once it knows its own level", func() bool {
		set, _ = other.client.SetSite(s.t.Context(), console.SetSiteRequest{SiteSettings: console.SiteSettings{Name: name, From: &from}})
		return set != nil
	})
	line := newWAN(s.t, other.cfg.APIAddress)
	s.ok(s.client.SetSite(s.t.Context(), console.SetSiteRequest{SiteSettings: console.SiteSettings{Name: "there", To: &console.SiteTo{Address: line.address}}, Token: set.Token}))
	return line
}

// backsUp has g's plan begin a new series with what its disk holds.
func (s loneSite) backsUp(disk []byte) {
	s.t.Helper()
	s.ok(nil, os.WriteFile(filepath.Join(s.plans, backupHolds+"g"), disk, 0o600))
	plan := console.BackupPlan{Directory: s.plans, When: "daily " + time.Now().UTC().Add(12*time.Hour).Format("15:04"), Keep: 1, FullEvery: 1}
	s.ok(s.client.SetBackupPlan(s.t.Context(), "g", console.SetBackupPlanRequest{BackupPlan: plan}))
	s.ok(s.client.RunBackupPlan(s.t.Context(), "g", console.BackupOrder{}))
}

// gets waits until a site has so many series of g here, and returns the image of the last one.
func (s loneSite) gets(name string, series int) (image string) {
	s.t.Helper()
	s.eventually("the copy has arrived", func() bool {
		all, _ := filepath.Glob(filepath.Join(s.depot, name, "g", "g.*", "g-disk0.1.qcow2*"))
		if len(all) == series {
			image = all[series-1]
		}
		return image != ""
	})
	return image
}

// takesOver wants g to be restored with a disk, and to run. A stand-in that starts wipes its disk, so that is compared in a guest that does not.
func (s loneSite) takesOver(name, image string, disk []byte) {
	s.t.Helper()
	s.does(s.client.Restore(s.t.Context(), "g", console.RestoreRequest{Directory: filepath.Dir(image), As: "probe", Isolated: true}))
	if got, err := os.ReadFile(filepath.Join(s.cfg.GuestDir("probe"), "disk0.raw")); err != nil || !bytes.Equal(got, disk) {
		s.t.Fatalf("%s has another disk than the one that was sent: %v", s.cfg.Name, err)
	}
	s.ok(s.client.TakeOverSite(s.t.Context(), name, console.SiteTakeoverRequest{Confirm: name}))
	s.finds("g", "it runs", runsOn(s.cfg.Name))
}

// A guest goes to another site and comes back. What the receiver has of it does not travel, and nothing comes back with it that the first site has
// written after its last copy.
func TestFailingBackSendsWhatDiffers(t *testing.T) {
	t.Parallel()
	const MiB = 1 << 20
	north, south := newLoneSite(t, "a"), newLoneSite(t, "c")
	ctx, s, disk := t.Context(), spec(), make([]byte, 12*MiB)
	s.Hosts, s.Disks[0].SizeBytes = []string{"a"}, uint64(len(disk))
	north.make("g", s, runsOn("a"))
	passed := func(line *wan, what string, least, most int64) {
		t.Helper()
		n := line.passed.Swap(0)
		if t.Logf("%s: %d KiB have passed", what, n>>10); n < least || n > most {
			t.Errorf("%s: %d KiB have passed, want %d to %d", what, n>>10, least>>10, most>>10)
		}
	}

	rand.Read(disk)
	line := north.sendsTo(south, "north", console.SiteFrom{})
	north.backsUp(disk)
	south.gets("north", 1)
	passed(line, "the first series", 12*MiB, 14*MiB)
	rand.Read(disk[5*MiB+100:][:10])
	north.backsUp(disk)
	image := south.gets("north", 2)
	passed(line, "the second series", 0, 1*MiB)
	south.takesOver("north", image, disk)

	// The north's guest has written on, and its last backup has rotted in another place. So each of the two has something that the other lacks.
	north.halts("g")
	old := slices.Clone(disk)
	rand.Read(old[:3*MiB])
	north.ok(nil, os.WriteFile(filepath.Join(north.cfg.GuestDir("g"), "disk0.raw"), old, 0o600))
	north.ok(north.client.RemoveSite(ctx, "there", console.SiteOrder{}))
	north.ok(north.client.Delete(ctx, "g", console.DeleteRequest{Confirm: "g"}))
	north.eventually("the disks are put aside", func() bool { _, err := os.Stat(north.cfg.GuestDir("g")); return err != nil })
	own, _ := filepath.Glob(filepath.Join(north.plans, "g.0002.*", "g-disk0.packs", "1-*-0"))
	rotten, err := os.ReadFile(own[0])
	north.ok(nil, err)
	rand.Read(rotten[9*MiB:][:3*MiB])
	north.ok(nil, os.WriteFile(own[0], rotten, 0o600))

	south.ok(south.client.RemoveSite(ctx, "north", console.SiteOrder{}))
	rand.Read(disk[6*MiB:][:MiB])
	disk[100]++
	clear(disk[4*MiB:][:MiB])

	nowhere := console.SiteFrom{Directory: north.depot, QuotaBytes: 1, ReuseBackups: north.plans + "/unmounted"}
	requireError(t, "backups that are not there", second(north.client.SetSite(ctx, console.SetSiteRequest{SiteSettings: console.SiteSettings{Name: "back", From: &nowhere}})), console.CodeRefused, "can't reuse")
	line = south.sendsTo(north, "back", console.SiteFrom{ReuseDisks: true, ReuseBackups: north.plans})
	line.left.Store(MiB + MiB/4)
	south.backsUp(disk)
	south.copyOf("g", "the line is broken", func(c site.Copy) bool { return c.Sending && strings.Contains(c.Error, "can't reach") })
	line.left.Store(1 << 40)
	image = north.gets("back", 1)
	passed(line, "the way back", MiB, 5*MiB/2)
	north.takesOver("back", image, disk)
}
