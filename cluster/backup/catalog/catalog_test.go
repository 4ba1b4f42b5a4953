package catalog

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	mathrand "math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"testing"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/backup/backupstore"
	"github.com/pollux-ha/pollux/cluster/backup/restorepoint"
	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/consensus/consensustest"
	"github.com/pollux-ha/pollux/cluster/events/eventqueue"
	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/storage/fsproxy"
)

func newCatalog(t *testing.T) *Catalog {
	return New(Deps{Config: &config.Config{Name: "a"}, Log: zap.NewNop(), Node: consensustest.SingleNode(t, "a"), Records: eventqueue.New(zap.NewNop())})
}

func must(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

// A long list takes several pages, of which a change rewrites only one. Pages that outgrow a document lose nothing.
func TestPages(t *testing.T) {
	c, ctx := newCatalog(t), t.Context()
	const count = 5 * pagePoints
	must(t, c.Update(ctx, "g", func(points []restorepoint.Point) []restorepoint.Point {
		for i := range count {
			points = append(points, restorepoint.Point{ID: strconv.Itoa(i), Guest: "g", Hosts: []string{"a"}, Directory: fmt.Sprint("/b/g.", i/10), Number: i%10 + 1})
		}
		return points
	}))
	before := c.deps.Node.Applied()
	must(t, c.unlist(ctx, "g", "/b/g.0"))
	if written := slices.DeleteFunc(c.pages()["g"], func(p page) bool { return p.Version <= before }); len(written) != 1 {
		t.Errorf("deleting a series has rewritten %d pages", len(written))
	}
	must(t, c.Update(ctx, "g", func(points []restorepoint.Point) []restorepoint.Point {
		for i := range 10 * len(points) {
			points[i/10].Damage += rand.Text()
		}
		return points
	}))
	if got := c.List("g"); len(got) != count-10 || len(c.pages()["g"]) <= 5 {
		t.Errorf("%d points in %d pages", len(got), len(c.pages()["g"]))
	}
	must(t, c.Update(ctx, "g", func([]restorepoint.Point) []restorepoint.Point { return nil }))
	if left := c.pages(); len(left) > 0 {
		t.Errorf("pages are left: %v", left)
	}
}

// The catalogue has room for a day of snapshots, five minutes apart, of each of 100 guests. docs/performance.md gives the logged size.
func TestRoomForADayOfSnapshots(t *testing.T) {
	const guests, perDay = 100, 288
	c, r, start := newCatalog(t), mathrand.New(mathrand.NewPCG(1, 1)), time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)
	jitter := func() time.Duration { return time.Duration(r.Int64N(int64(time.Second))) }
	must(t, c.Update(t.Context(), "ehr", func(points []restorepoint.Point) []restorepoint.Point {
		for i := range uint64(perDay) {
			at := start.Add(time.Duration(i)*5*time.Minute + jitter())
			name, verified := at.Format("auto-20060102-150405"), at.Add(jitter())
			points = append(points, restorepoint.Point{
				ID: fmt.Sprintf("%012x", r.Uint64N(1<<48)), Kind: restorepoint.Snapshot, Guest: "ehr", UUID: "0b7e5c1a-93d4-4f68-a2c7-51e8d6f3b940",
				Capture:  restorepoint.Capture{Time: at, Cluster: "a42259e2b5d0e350", Index: 1000*i + r.Uint64N(1000), Term: 3, Epoch: i<<16 + r.Uint64N(1<<16), GuestState: "running"},
				Hardware: restorepoint.Hardware{MemoryBytes: 16 << 30, CPUs: 4, DiskBytes: map[string]uint64{"disk0": 100 << 30, "disk1": 2 << 40}},
				Reflink:  true, Hosts: []string{"a"}, Directory: "/var/lib/pollux/snapshots/ehr.12/" + name, Number: 1, Name: name, Bytes: r.Int64N(1<<20) << 12,
				Expires: at.Add(24 * time.Hour), Verified: verified, Recorded: verified, AgeFrom: at.Add(jitter()),
			})
		}
		return points
	}))
	size := 0
	for _, p := range c.pages()["ehr"] {
		size += guests * len(p.Body)
	}
	t.Logf("%d such guests take %.1f MiB", guests, float64(size)/(1<<20))
	if listed := len(c.List("ehr")); listed != perDay || size > catalogBytes {
		t.Errorf("%d of %d snapshots are listed, and all guests need %d of %d bytes", listed, perDay, size, catalogBytes)
	}
}

// A point that has rotted since its last verification is found when the next one is due.
func TestScheduledVerification(t *testing.T) {
	c, ctx, dir := newCatalog(t), t.Context(), t.TempDir()
	root, err := fsproxy.OpenLocal(dir)
	must(t, err)
	set, err := backupstore.Begin(root, []string{"g-disk0"})
	must(t, err)
	must(t, set.Resize(0, 512), set.WriteAt(0, []byte("chart"), 0))
	_, err = set.Finish(0)
	must(t, err, set.Close())
	l := Location{Guest: "g", Directory: dir, Snapshot: &hostinfo.Snapshot{Name: "s"}}
	c.AddSource(func() []Location { return []Location{l} })
	reports := 0
	c.OnDamage = func(context.Context, restorepoint.Point) { reports++ }
	verifyDue := func(want restorepoint.Status) {
		t.Helper()
		if c.Publish(ctx, "g", dir); len(c.due()) != 1 {
			t.Fatalf("not due: %+v", c.List("g"))
		}
		must(t, c.verify(ctx, l))
		if c.Publish(ctx, "g", dir); len(c.due()) != 0 || c.List("g")[0].Status != want {
			t.Fatalf("after its verification: %+v", c.List("g"))
		}
	}
	replace := func(file, old, with string) {
		b, err := os.ReadFile(filepath.Join(dir, file))
		must(t, err, os.WriteFile(filepath.Join(dir, file), bytes.Replace(b, []byte(old), []byte(with), 1), 0o600))
	}
	verifyDue(restorepoint.Good)
	verified := c.List("g")[0].Verified
	replace("g-disk0.1.qcow2", "chart", "chalk")
	replace(".pollux-verified/g-disk0.1.qcow2.json", verified.Format(time.RFC3339Nano), verified.Add(-restorepoint.VerifyInterval).Format(time.RFC3339))
	if verifyDue(restorepoint.Damaged); reports != 1 {
		t.Errorf("the damage was reported %d times", reports)
	}
}
