// Package released opens what released versions have stored, and holds this one to what they have promised. testdata has an archive for
// each version whose formats differ, named after its commit, with all or some of:
//
//	state/      the state directory of host a, of two hosts and a witness: log, snapshots, certificates, event log
//	log.json    what that version itself read from the log (consensus.Offline.Summarize)
//	disks/      two disks as of epoch 8, their marks, and a journal that goes on to epoch 12
//	disks.want  what the disks hold as of epoch 12
//	changes     the record of written regions of one disk: base 7, regions 3 and 70
//
// From 0.3.0 on, testdata/fixtures has a whole cluster for each release: see README.md.
package released

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"iter"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/cluster/availability/observer"
	"github.com/pollux-ha/pollux/cluster/consensus"
	"github.com/pollux-ha/pollux/cluster/health"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/replica/diskstate"
	"github.com/pollux-ha/pollux/replica/store"
	"github.com/pollux-ha/pollux/replica/writeintent"
)

// each runs a test with each archive that has the part, in a directory of its own.
func each(t *testing.T, part string, test func(t *testing.T, dir string)) {
	t.Helper()
	found := 0
	defer func() {
		if found == 0 {
			t.Errorf("no archive has %s", part)
		}
	}()
	archives, err := filepath.Glob("testdata/*.tar.gz")
	if err != nil || len(archives) == 0 {
		t.Fatalf("no archives: %v", err)
	}
	for _, a := range archives {
		t.Run(filepath.Base(a), func(t *testing.T) {
			dir := t.TempDir()
			unpack(t, a, dir)
			if _, err := os.Stat(filepath.Join(dir, part)); err != nil {
				return
			}
			found++
			test(t, dir)
		})
	}
}

func read(t *testing.T, path string) []byte {
	t.Helper()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// The same log makes the same state in every version: members of two versions share a cluster.
func TestLog(t *testing.T) {
	each(t, "state", func(t *testing.T, dir string) {
		o, err := consensus.OpenOffline(filepath.Join(dir, "state", "raft"), pki.RoleHost, "a", zap.NewNop())
		if err != nil {
			t.Fatal(err)
		}
		defer o.Close()
		got, err := o.Summarize()
		if err != nil {
			t.Fatal(err)
		}
		b, err := json.MarshalIndent(got, "", "  ")
		if err != nil {
			t.Fatal(err)
		}
		if want := bytes.TrimSpace(read(t, filepath.Join(dir, "log.json"))); !bytes.Equal(b, want) {
			t.Errorf("the log reads as\n%s\nwhere the version that wrote it has\n%s", b, want)
		}
	})
}

func TestCertificates(t *testing.T) {
	each(t, "state", func(t *testing.T, dir string) {
		dir = filepath.Join(dir, "state", "pki")
		synctest.Test(t, func(t *testing.T) {
			time.Sleep(time.Until(time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC))) // sets the fake clock: the certificates expire in 2036
			id, err := pki.Load(dir)
			if err != nil {
				t.Fatal(err)
			}
			if id.Name() != "a" || id.Role() != pki.RoleHost {
				t.Errorf("%s, %s", id.Name(), id.Role())
			}
		})
		if _, err := pki.LoadCA(dir); err != nil {
			t.Error(err)
		}
		if _, err := pki.LoadCluster(dir); err != nil {
			t.Error(err)
		}
	})
}

func TestEventLog(t *testing.T) {
	each(t, "state", func(t *testing.T, dir string) {
		path := filepath.Join(dir, "state", "events.jsonl")
		s, err := audit.Verify(path)
		if err != nil {
			t.Fatal(err)
		}
		log, err := audit.Open(path, "a")
		if err != nil {
			t.Fatal(err)
		}
		if err := log.Append(t.Context(), audit.Event{Kind: audit.DaemonStart, Actor: "daemon"}); err != nil {
			t.Fatal(err)
		}
		if err := log.Close(); err != nil {
			t.Fatal(err)
		}
		if after, err := audit.Verify(path); err != nil || after.Events != s.Events+1 || s.Events < 20 {
			t.Errorf("%d events, and one more: %+v, %v", s.Events, after, err)
		}
		found := uint64(0)
		for _, err := range audit.OpenHistory(path).Lines(t.Context(), audit.Query{}) {
			if found++; err != nil {
				t.Error(err)
			}
		}
		if found != s.Events+1 {
			t.Errorf("%d events are shown of %d", found, s.Events+1)
		}
	})
}

// What a member has seen of guests counts in the reports of later versions.
func TestAvailabilityLog(t *testing.T) {
	each(t, "state/chronicle", func(t *testing.T, dir string) {
		from, now := time.Date(2026, 12, 22, 0, 0, 0, 0, time.UTC), time.Date(2026, 12, 23, 0, 0, 0, 0, time.UTC)
		c := observer.New(observer.Deps{
			Host: "a", Dir: filepath.Join(dir, "state", "chronicle"), Log: zap.NewNop(), Interval: time.Second,
			Guests: func() iter.Seq[*raftstate.Assignment] { return func(func(*raftstate.Assignment) bool) {} },
			Others: func() []string { return nil }, Now: func() time.Time { return now },
			Boot: func() time.Duration { return time.Hour },
		})
		h, err := c.History(t.Context(), from, now, "ehr")
		if err != nil {
			t.Fatal(err)
		}
		var states []string
		for _, s := range h.Of("ehr", from, now) {
			states = append(states, s.State)
		}
		// It started, was switched over, lost a host and got it back, and was switched over again.
		want := []string{health.Stopped, health.Unprotected, health.Protected, health.Protected, health.Unprotected, health.Protected, health.Protected}
		if !slices.Equal(states, want) {
			t.Errorf("the guest was %q, where that version saw %q", states, want)
		}
	})
}

func TestDisks(t *testing.T) {
	each(t, "disks", func(t *testing.T, dir string) {
		disks := filepath.Join(dir, "disks")
		s, err := store.Open(context.Background(), store.Config{
			Guest: "db", Journal: filepath.Join(disks, "journal"), JournalBytes: 40 << 10,
			Disks: []store.DiskConfig{{Path: filepath.Join(disks, "disk0.raw"), Size: 16 << 10}, {Path: filepath.Join(disks, "disk1.raw"), Size: 16 << 10}},
		})
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		if m, err := s.Marker(); err != nil || m.State != diskstate.Outdated || m.Since != 3 {
			t.Errorf("mark %+v, %v", m, err)
		}
		var got []byte
		for _, d := range s.Disks() {
			b := make([]byte, d.Size())
			if _, err := d.ReadAt(b, 0); err != nil && !errors.Is(err, io.EOF) {
				t.Fatal(err)
			}
			got = append(got, b...)
		}
		if !bytes.Equal(got, read(t, filepath.Join(dir, "disks.want"))) {
			t.Error("the journal has not brought the disks to its last epoch")
		}
	})
}

func TestChanges(t *testing.T) {
	each(t, "changes", func(t *testing.T, dir string) {
		f, err := os.OpenFile(filepath.Join(dir, "changes"), os.O_RDWR, 0)
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		const region = 1 << 10
		r := writeintent.Open(f, writeintent.Config{Sizes: []int64{80 * region}, RegionBytes: region, Now: func() time.Time { return time.Unix(1e9, 0) }})
		base, why := r.Base()
		if base != (checkpoint.BaseID{7}) {
			t.Fatalf("base %v: %s", base, why)
		}
		since := r.Since(base)
		for i := range int64(80) {
			if since.Has(0, i) != (i == 3 || i == 70) {
				t.Errorf("region %d: %t", i, since.Has(0, i))
			}
		}
	})
}
