package member

import (
	"bytes"
	"crypto/rand"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/vishvananda/netlink"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/backup/backupstore"
	"github.com/pollux-ha/pollux/cluster/operations/tasks"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/cluster/site"
	"github.com/pollux-ha/pollux/cluster/site/sitesync"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/fencing/uplink/uplinktest"
)

// wan is the line between two sites. It breaks whenever a sender has used up what is left.
type wan struct {
	address      string
	left, passed atomic.Int64 // bytes
}

func newWAN(t *testing.T, to string) *wan {
	l, err := net.Listen("tcp", freeAddress(t))
	if err != nil {
		t.Fatal(err)
	}
	w := &wan{address: l.Addr().String()}
	w.left.Store(1 << 40)
	var all sync.WaitGroup
	t.Cleanup(func() { l.Close(); all.Wait() })
	all.Go(func() {
		for near, err := l.Accept(); err == nil; near, err = l.Accept() {
			far, err := net.Dial("tcp", to)
			if err != nil {
				near.Close()
				continue
			}
			go func() { _, _ = io.Copy(near, far); near.Close() }()
			go func() {
				defer far.Close()
				defer near.Close()
				for w.left.Load() > 0 {
					n, err := io.CopyN(far, near, 4096)
					w.left.Add(-n)
					if w.passed.Add(n); err != nil {
						return
					}
				}
			}()
		}
	})
	return w
}

// copyOf waits until a member's report of a guest's copy at its only site satisfies is.
func (m *machine) copyOf(guest, what string, is func(site.Copy) bool) (c site.Copy) {
	m.t.Helper()
	m.eventually(what, func() bool {
		all, _ := m.client.Sites(m.t.Context())
		return len(all) == 1 && slices.ContainsFunc(all[0].Copies, func(o site.Copy) bool { c = o; return c.Guest == guest && is(c) })
	})
	return c
}

func (m *machine) siteAlarm(code, text string) {
	m.t.Helper()
	m.eventually("the alarm "+code, func() bool {
		all, _ := m.client.Alarms(m.t.Context())
		return slices.ContainsFunc(all, func(a alarms.Alarm) bool { return a.Code == code && strings.Contains(a.Text, text) })
	})
}

// deposit sends one request as a site would, to the host that the token names.
func deposit(t *testing.T, to *machine, token, shown, path string, body []byte) (status int, a sitesync.Answer) {
	t.Helper()
	c := http.Client{Transport: &http.Transport{TLSClientConfig: pki.APIClientConfig(strings.Split(token, ".")[1], to.cfg.Name), DisableKeepAlives: true}}
	r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "https://"+to.cfg.APIAddress+"/api/v1/"+path, bytes.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	r.Header.Set("Authorization", "Bearer "+shown)
	answer, err := c.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer answer.Body.Close()
	_ = json.NewDecoder(answer.Body).Decode(&a)
	return answer.StatusCode, a
}

// Two clusters. The first one's backups reach the second although the line breaks, the receiver restarts and the sender's host is lost. Then the second
// one takes the guests over.
func TestACopyAtAnotherSite(t *testing.T) {
	t.Parallel()
	if !uplinktest.Alone(t, 2*limit) {
		return
	}
	uplinktest.Must(t, netlink.LinkSetUp(uplinktest.Find(t, "lo")))
	uplinktest.Bridge(t, "lan")
	uplinktest.Bridge(t, "lan2")
	c := newMachine(t, "c")
	c.cfg.APIAddress = freeAddress(t)
	if _, err := Init(c.cfg); err != nil {
		t.Fatal(err)
	}
	c.start()
	p := newPlanned(t)
	ctx, line, depot := t.Context(), newWAN(t, c.cfg.APIAddress), filepath.Join(filepath.Dir(p.dir), "depot")

	// app starts after g. Its disk has data, of which nothing compresses.
	app, data := spec(), make([]byte, 4<<20)
	rand.Read(data)
	app.StartAfter, app.Disks[0].SizeBytes, app.Nets = []string{"g"}, uint64(len(data)), []raftstate.NetSpec{{MAC: "52:54:00:00:00:01", Bridge: "lan"}}
	app.Nets = append(app.Nets, raftstate.NetSpec{MAC: "52:54:00:00:00:02", Bridge: "lan", VLAN: 20}, raftstate.NetSpec{MAC: "52:54:00:00:00:03", Bridge: "lan", VLAN: 30})
	p.a.make("app", app, protectedBy("a", "b"))
	p.ok(nil, os.WriteFile(filepath.Join(p.dir, backupHolds+"app"), data, 0o600))
	plan := *p.sees("its plan", func(*console.Backups) bool { return true }).Plan
	p.ok(p.a.client.SetBackupPlan(ctx, "app", console.SetBackupPlanRequest{BackupPlan: plan}))

	accept := func(quota int64) (*console.SiteSet, error) {
		from := console.SiteFrom{Directory: depot, QuotaBytes: quota}
		return c.client.SetSite(ctx, console.SetSiteRequest{SiteSettings: console.SiteSettings{Name: "north", MaxAgeSeconds: 1, From: &from}})
	}
	send := func(token string, rate int64) error {
		to := console.SiteTo{Address: line.address, RateBytes: rate}
		return second(p.w.client.SetSite(ctx, console.SetSiteRequest{Reset: true, SiteSettings: console.SiteSettings{Name: "south", MaxAgeSeconds: 1, To: &to}, Token: token}))
	}
	c.eventually("it knows its own level", func() bool { _, err := accept(1); return err != nil && strings.Contains(err.Error(), "no such file") })
	p.ok(nil, os.Mkdir(depot, 0o700))

	// Removing a site does not bypass the confirmation of a shorter retention.
	keepYearly := func(years int, confirmed bool) error {
		from := console.SiteFrom{Directory: depot, QuotaBytes: 1 << 20}
		from.KeepYearly = years
		_, err := c.client.SetSite(ctx, console.SetSiteRequest{SiteSettings: console.SiteSettings{Name: "north", From: &from}, AllowDeletion: confirmed})
		if err == nil {
			p.ok(c.client.RemoveSite(ctx, "north", console.SiteOrder{}))
		}
		return err
	}
	p.ok(nil, keepYearly(10, false))
	requireError(t, "a forgotten rule", keepYearly(0, false), console.CodeNeedsConfirmation, "10 yearly")
	p.ok(nil, keepYearly(0, true))

	small, err := accept(100 << 10)
	p.ok(nil, err)
	requireError(t, "half a token", send(small.Token[:60], 0), console.CodeRefused, "not a token")
	requireError(t, "another host answers", send(strings.Replace(small.Token, ".c.", ".d.", 1), 0), console.CodeRefused, "it is c, not d")
	p.ok(nil, send(small.Token, 0))
	p.run()
	first := p.made("0001", 1)
	overQuota := func(c site.Copy) bool { return strings.Contains(c.Error, "quota of") && c.Time.IsZero() }
	p.w.copyOf("g", "the sender learns of the quota", overQuota)
	c.copyOf("g", "the receiver reports the quota", overQuota)
	p.w.siteAlarm(alarms.SiteCopyOld, "no complete copy of guest g at the site south")

	// A new token ends the old one, and opens nothing but the deposit.
	set, err := accept(1 << 30)
	p.ok(nil, err)
	token := set.Token
	requireError(t, "the old token", send(small.Token, 0), console.CodeRefused, "revoked or replaced")
	admin, err := c.client.AddUser(ctx, console.AddUserRequest{Name: "ada", Role: "administrator"})
	p.ok(nil, err)
	for path, shown := range map[string]string{"sites/north/revoke": token, "deposit/greet": admin.Token} {
		if status, _ := deposit(t, c, token, shown, path, nil); status != http.StatusUnauthorized {
			t.Errorf("%s with the other kind of token: %d", path, status)
		}
	}
	user, err := console.NewUserClient("c@"+c.cfg.APIAddress, admin.Token)
	p.ok(nil, err)
	_, _, err = user.Export(ctx, "g", console.ExportRequest{})
	requireError(t, "an export to an administrator's token", err, console.CodeRefused, "only to the host")
	offer, err := json.Marshal(backupstore.Manifest{Guest: "../x", Series: strings.Repeat("0", 16), Number: 1, Images: []backupstore.ManifestImage{{Disk: "vars", Bytes: 1 << 20, Sum: strings.Repeat("0", 64)}}})
	p.ok(nil, err)
	if _, a := deposit(t, c, token, token, "deposit/offer", offer); !strings.Contains(a.Refused, "a guest's name") {
		t.Errorf("a path for a name: %+v", a)
	}
	const rate = 1 << 20
	p.ok(nil, send(token, rate))
	whole := func(c site.Copy) bool { return !c.Time.IsZero() && c.Error == "" }
	there, here := c.copyOf("g", "it has arrived", whole), p.w.copyOf("g", "it was sent", whole)
	if !there.Time.Equal(here.Time) || first.At.Sub(there.Time).Abs() > time.Minute {
		t.Errorf("the backup is of %v, the sender reports %v, the receiver %v", first.At, here.Time, there.Time)
	}
	c.siteAlarm(alarms.SiteCopyOld, "newest copy of guest g from the site north")

	// The line breaks in the middle of an image. Backups go on, and no copy counts.
	line.passed.Store(0)
	line.left.Store(3 << 20)
	began := time.Now()
	p.ok(p.a.client.RunBackupPlan(ctx, "app", console.BackupOrder{}))
	p.w.copyOf("app", "the line is broken", func(c site.Copy) bool { return c.Sending && strings.Contains(c.Error, "b can't reach") })
	if took, least := time.Since(began), 2*time.Second*(1<<20)/rate; took < least {
		t.Errorf("3 MiB have passed in %v", took)
	}
	p.run()
	p.made("0001", 2)
	early := time.Now()
	if plan, err := c.client.TakeOverSite(ctx, "north", console.SiteTakeoverRequest{DryRun: true, Guests: []string{"app"}}); err != nil || !strings.Contains(plan.Guests[0].Error, "no complete copy") {
		t.Errorf("with half an image: %+v, %v", plan, err)
	}

	// Both hosts that know of the transfer end, and the sender's stays away.
	c.stop()
	p.b.stop()
	killAll(p.b)
	c.start()
	c.catchesUp()
	line.left.Store(1 << 40)
	p.w.copyOf("app", "a has sent the rest", whole)
	c.eventually("a has sent the increment", func() bool {
		images, _ := filepath.Glob(depot + "/north/g/*/*.2.qcow2")
		return len(images) == 1
	})
	p.w.copyOf("g", "nothing is in progress", func(c site.Copy) bool { return !c.Sending })
	if passed := line.passed.Load(); passed > 6<<20 {
		t.Errorf("%d bytes have passed for 4 MiB and an increment: what had arrived was sent again", passed)
	}

	// A stand-in that starts wipes its disk, so the data are compared in a guest that does not.
	folders, err := filepath.Glob(depot + "/north/app/app.*")
	p.ok(nil, err)
	c.does(c.client.Restore(ctx, "app", console.RestoreRequest{Directory: folders[0], As: "probe", Isolated: true}))
	c.diskHolds("probe", string(bytes.TrimRight(data, "\x00")))

	// The failover names what it gives up, and requires the bridges and confirmation that the site is off.
	failoverRequest := console.SiteTakeoverRequest{DryRun: true, Before: early, Operator: "ada"}
	old, err := c.client.TakeOverSite(ctx, "north", failoverRequest)
	if err != nil || len(old.Guests) != 2 || !strings.Contains(old.Guests[0].Error, "by then") || !old.Guests[1].Time.Equal(there.Time) || len(old.Warnings) != 1 {
		t.Errorf("as of before: %+v, %v", old, err)
	}
	failoverRequest.Before = time.Time{}
	if bare, err := c.client.TakeOverSite(ctx, "north", failoverRequest); err != nil || !strings.Contains(bare.Guests[1].Error, "its bridge lan") {
		t.Errorf("without bridges: %+v, %v", bare, err)
	}
	failoverRequest.DryRun, failoverRequest.Bridges = false, map[string]string{"lan": "lan2", "lan/30": "lan/130"}
	requireError(t, "without a word", second(c.client.TakeOverSite(ctx, "north", failoverRequest)), console.CodeNeedsConfirmation, "is off")
	requireError(t, "at the sender", second(p.w.client.TakeOverSite(ctx, "south", failoverRequest)), console.CodeRefused, "run this command there")
	failoverRequest.Confirm = "north"
	taken, err := c.client.TakeOverSite(ctx, "north", failoverRequest)
	if err != nil || taken.Guests[0].Guest != "g" || taken.Guests[1].Guest != "app" || taken.Guests[1].Error != "" || taken.Guests[1].Time.IsZero() {
		t.Fatalf("%+v, %v", taken, err)
	}
	c.finds("g", "it runs", func(g *console.Guest) bool { return g.Primary == "c" })
	restored := c.finds("app", "it is to run", func(g *console.Guest) bool { return g.Desired == raftstate.DesiredRunning })
	if nets := restored.Spec.Nets; nets[1].Network() != "lan2/20" || nets[2].Network() != "lan/130" {
		t.Errorf("its VLANs: %+v", nets)
	}
	if s := restored.Spec; s.Nets[0].Bridge != "lan2" || s.Nets[0].MAC != app.Nets[0].MAC || !slices.Equal(s.StartAfter, app.StartAfter) {
		t.Errorf("%+v", s)
	}
	c.eventually("the failover is over", func() bool {
		all, _ := c.client.Sites(ctx)
		return len(all) == 1 && len(all[0].Takeover) == 2 && all[0].Takeover[0].Done && all[0].Takeover[1].Done
	})
	c.task("fail over the guests of a site, north", tasks.Done)
	p.w.task("send copies to the site south", tasks.Done)
	requireError(t, "once more", second(c.client.TakeOverSite(ctx, "north", failoverRequest)), console.CodeRefused, "already exists here")

	// The first site was not off after all.
	p.run()
	p.w.copyOf("g", "it is refused", func(c site.Copy) bool { return c.TakenOver && strings.Contains(c.Error, "took over this site") })
	p.w.siteAlarm(alarms.SiteTakenOver, "may run twice")
	p.ok(c.client.RevokeSite(ctx, "north", console.SiteOrder{}))
	requireError(t, "revoked", send("", 0), console.CodeRefused, "revoked or replaced")
	for _, m := range []*machine{c, p.a, p.w} {
		log, err := os.ReadFile(m.cfg.EventLog())
		p.ok(nil, err)
		all, err := m.client.Sites(ctx)
		p.ok(nil, err)
		shown, err := json.Marshal(all)
		p.ok(nil, err)
		if secret := token[strings.LastIndexByte(token, '.'):]; bytes.Contains(append(log, shown...), []byte(secret)) {
			t.Errorf("%s shows the token", m.cfg.Name)
		}
		for _, want := range []string{`"confirmed":"the site is off"`, `"outcome":"arrived"`, `"backup":2`, `"outcome":"taken-over"`} {
			if m == c && !bytes.Contains(log, []byte(want)) {
				t.Errorf("the event log lacks %s:\n%s", want, log)
			}
		}
	}
	if left, err := p.w.client.RemoveSite(ctx, "south", console.SiteOrder{}); err != nil || len(*left) != 0 {
		t.Errorf("%+v, %v", left, err)
	}
}
