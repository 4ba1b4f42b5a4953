package restorepoints

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"filippo.io/age"

	"github.com/pollux-ha/pollux/cluster/backup/restorepoint"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/tools/testbed"
)

// secondSite is a cluster of one host that receives the plan's backups. Only their lock keeps superseded copies there.
type secondSite struct {
	client *console.Client
	key    *age.X25519Identity
	copies map[string]*point
}

func (r *run) addSite() {
	const number = 9
	m, err := r.Lab.AddMachine("s", number, testbed.Cluster)
	r.must(err)
	address, file := testbed.Cluster.Address(number).String(), filepath.Join(m.Dir, "pollux.toml")
	r.must(os.WriteFile(file, fmt.Appendf(nil, `name = "s"
state_dir = "%[1]s/state"
run_dir = "%[1]s/run"
cluster_address = "%[2]s:7700"
gossip_address = "%[2]s:7701"
api_address = "%[2]s:7702"
replication_address = "%[2]s"
`, m.Dir, address), 0o600))
	r.must(m.PowerOn())
	r.must(errorOf(m.Exec(r.t.Context(), "", testbed.Binary, "init", "--config", file)))
	r.must(errorOf(m.Run("daemon.log", testbed.Binary, "host", "--config", file)))
	r.site = secondSite{client: console.NewClient(filepath.Join(m.Dir, "run", "pollux.sock")), copies: map[string]*point{}}
	r.site.key, err = age.GenerateX25519Identity()
	r.must(err)
	r.eventually(func(ctx context.Context) error {
		return errorOf(r.site.client.EnableEncryption(ctx, console.EncryptionKeyRequest{Key: r.site.key.String(), Saved: true}))
	})
	r.eventually(func(ctx context.Context) error {
		from := &console.SiteFrom{Directory: r.directory("site"), QuotaBytes: 4 << 30, KeepSeconds: 1, LockSeconds: lockSeconds}
		set, err := r.site.client.SetSite(ctx, console.SetSiteRequest{SiteSettings: console.SiteSettings{Name: "north", From: from}})
		if err != nil {
			return err
		}
		to := console.SiteSettings{Name: "south", To: &console.SiteTo{Address: address + ":7702"}}
		return errorOf(r.api("a").SetSite(ctx, console.SetSiteRequest{SiteSettings: to, Token: set.Token}))
	})
}

// checkSite compares new site copies with the model, and waits for one that is not older than since.
func (r *run) checkSite(since time.Time) {
	r.eventually(func(ctx context.Context) error {
		list, err := r.site.client.RestorePoints(ctx, guest)
		if err != nil {
			return err
		}
		var newest time.Time
		listed := map[string]bool{}
		for _, p := range list.Points {
			if p.Status != restorepoint.Good {
				return errors.New(p.Problem())
			}
			if r.site.copies[p.ID] == nil {
				if err := r.verify(p); err != nil {
					return err
				}
				r.site.copies[p.ID] = &point{RestorePoint: p, locked: true}
				r.counts.add("point: site copy", true)
			}
			listed[p.ID], newest = true, p.Time
		}
		for id, p := range r.site.copies {
			if !listed[id] && (p.stillLocked() || !newest.After(p.Time)) {
				r.t.Fatalf("%s was deleted", p.Label())
			}
		}
		if newest.Before(since) {
			return fmt.Errorf("the newest site copy is from %v, not %v", newest, since)
		}
		return nil
	})
}

// awaitSiteCopy makes a backup, and waits until the second site has it.
func (r *run) awaitSiteCopy() {
	since := time.Now()
	r.insist(plannedBackup)
	r.checkSite(since)
}
