package released

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/cluster/backup/restorepoint"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/replica/memimage"
	"github.com/pollux-ha/pollux/storage/durable"
)

// The daemons of this version start on a release's state directories, and an operator uses what is there. No guest runs.
func TestFixtureCluster(t *testing.T) {
	eachFixture(t, func(t *testing.T, tarball string) {
		if !inNamespaces(t) {
			return
		}
		r := upgradedRig(t, tarball)
		t.Run("state", r.checkState)
		t.Run("archive", r.checkArchive)
		t.Run("sealed", r.checkSealedLogs)
		t.Run("suspended", r.checkSuspended)
		t.Run("points", r.checkRestorePoints)
		// These replace the guest's memory and disk.
		t.Run("snapshot", r.checkSnapshot)
		t.Run("backups", r.checkBackups)
		t.Run("site", r.checkSiteCopy)
	})
}

func upgradedRig(t *testing.T, tarball string) *fixtureRig {
	r := newFixtureRig(t, tarball)
	forgetRaftLocation(t)
	// Read-only, as on archive storage. Otherwise the fixture's plan would add a backup once it is due.
	noError(t, unix.Mount("backups", "backups", "", unix.MS_BIND, ""), unix.Mount("", "backups", "", unix.MS_REMOUNT|unix.MS_BIND|unix.MS_RDONLY, ""))
	r.start(t, rigMachines...)
	r.awaitCluster(t, "w", "a", "b")
	r.awaitCluster(t, "s")
	r.awaitGuest(t, "ledger", "suspended")
	return r
}

// An upgrade leaves the Raft log in place. Daemons that notice that it was copied would first wait for each other.
func forgetRaftLocation(t *testing.T) {
	place := regexp.MustCompile(`"place":"[^"]*"`)
	for _, name := range rigMachines {
		path := name + "/state/raft/start.json"
		saveFile(t, path, place.ReplaceAll(read(t, path), []byte(`"place":""`)))
	}
}

// storedGuest is the part of a guest's status that comes from the Raft log. It stays raw so that a dropped field shows.
type storedGuest struct {
	Assignment json.RawMessage `json:"assignment"`
	Tags       json.RawMessage `json:"tags"`
	Objective  json.RawMessage `json:"objective"`
	Backups    struct {
		Plan json.RawMessage `json:"plan"`
		Last json.RawMessage `json:"last"`
	} `json:"backups"`
}

// formerDefault is the one migration of that state: from level 6 on, such a plan makes no more full backups.
var formerDefault = regexp.MustCompile(`\s*"full_every": 7,`)

func (r *fixtureRig) checkState(t *testing.T) {
	for _, name := range []string{"a", "b", "w"} {
		// A backup older than restorepoint.MissingRetention counts as the last one only when the catalog lists it.
		r.await(t, "the backups in the catalog of "+name, func() bool {
			list, err := r.client(name).RestorePoints(t.Context(), "ledger")
			return err == nil && slices.ContainsFunc(list.Points, func(p restorepoint.Point) bool { return p.Kind == restorepoint.Backup && p.Number == 3 })
		})
		r.await(t, "the migrated plan on "+name, func() bool {
			g, err := r.client(name).Guest(t.Context(), "ledger")
			return err == nil && g.Backups.Plan.FullEvery == 0
		})
		for _, guest := range []string{"ledger", "vault"} {
			var got, want storedGuest
			noError(t, json.Unmarshal(r.pollux(t, name, "guest status %s -o json", guest), &got), json.Unmarshal(formerDefault.ReplaceAll(read(t, "want/"+guest+".json"), nil), &want))
			if !reflect.DeepEqual(got, want) {
				t.Errorf("%s has\n%s\nwhere the release had\n%s", name, got, want)
			}
		}
		r.pollux(t, name, "events verify %s/state/events.jsonl", name)
	}
	r.pollux(t, "a", "--api b@10.77.1.2:7702 --api-token-file ada.token guest tag vault upgraded")
}

func (r *fixtureRig) checkArchive(t *testing.T) {
	r.pollux(t, "a", "events verify archive --keys want/keys --for release")
}

// A new archive verifies with the old keys and extends the old one, and no member had to replace a log to make it.
func (r *fixtureRig) checkSealedLogs(t *testing.T) {
	r.pollux(t, "b", "events export new-archive --for upgrade")
	r.pollux(t, "b", "events verify new-archive --keys want/keys --for upgrade")
	logs, _ := filepath.Glob("archive/*/records.jsonl")
	if len(logs) < 3 {
		t.Errorf("the archive has only %q", logs)
	}
	for _, log := range logs {
		if !bytes.HasPrefix(read(t, "new-"+log), read(t, log)) {
			t.Errorf("the new archive does not extend %s", log)
		}
	}
	for _, name := range rigMachines {
		seals, err := r.client(name).Seals(t.Context())
		noError(t, err)
		if aside, _ := filepath.Glob(name + "/state/sealed/aside-*"); len(aside)+len(seals.Findings) > 0 {
			t.Errorf("%s set aside %q, and found %+v", name, aside, seals.Findings)
		}
	}
}

func (r *fixtureRig) checkSuspended(t *testing.T) {
	r.checkSavedMemory(t, "a", "suspend")
	r.checkSavedMemory(t, "b", "suspend")
}

// The release's backups, snapshots and site copies are listed and verified without being asked for.
func (r *fixtureRig) checkRestorePoints(t *testing.T) {
	lists := func(member string, kind restorepoint.Kind, want int) {
		r.await(t, fmt.Sprint(want, " verified points of kind ", kind), func() bool {
			list, err := r.client(member).RestorePoints(t.Context(), "ledger")
			return err == nil && want == len(slices.DeleteFunc(list.Points, func(p restorepoint.Point) bool {
				return p.Kind != kind || p.Status != restorepoint.Good || p.Verified.IsZero() || p.Time.IsZero() || p.UUID == ""
			}))
		})
	}
	lists("w", restorepoint.Backup, 3)
	lists("w", restorepoint.Snapshot, 1)
	lists("s", restorepoint.SiteCopy, 3)
	r.pollux(t, "a", "guest restore ledger --at %s --dry-run", time.Now().Format(time.RFC3339))
	// A cluster that never had the guest rebuilds the list from the directory.
	r.pollux(t, "s", "guest restore-points ledger --scan %s/backups", fixtureDir)
	lists("s", restorepoint.Backup, 3)
	if err := unix.Access("backups", unix.W_OK); !errors.Is(err, unix.EROFS) {
		t.Errorf("the backups are not read-only: %v", err)
	}
}

func (r *fixtureRig) checkSnapshot(t *testing.T) {
	r.pollux(t, "a", "guest snapshot revert ledger kept --yes")
	r.checkSavedMemory(t, "b", "snapshot")
}

func (r *fixtureRig) checkBackups(t *testing.T) {
	for number := 3; number >= 1; number-- {
		r.checkRestore(t, "backups/*", number)
	}
}

func (r *fixtureRig) checkSiteCopy(t *testing.T) {
	r.await(t, "the other site to list its copy", func() bool {
		sites, err := r.client("s").Sites(t.Context())
		return err == nil && len(sites) == 1 && len(sites[0].Copies) == 1 && !sites[0].Copies[0].Time.IsZero()
	})
	r.checkRestore(t, "sites/north/ledger/*", 3)
}

func (r *fixtureRig) checkRestore(t *testing.T, pattern string, number int) {
	full, _ := filepath.Glob(filepath.Join(fixtureDir, pattern, "ledger-disk0.1.qcow2"))
	if len(full) != 1 {
		t.Fatalf("full backups in %s: %q", pattern, full)
	}
	series := filepath.Dir(full[0])
	r.pollux(t, "a", "disk check %s", series)
	r.pollux(t, "a", "guest restore ledger --host a --from %s --backup %d --yes", series, number)
	checkLedgerDisk(t, "a", ledgerSteps[number-1])
}

// checkSavedMemory loads a host's memory image with the checks that a resume makes before it needs KVM.
func (r *fixtureRig) checkSavedMemory(t *testing.T, host, step string) {
	checkLedgerDisk(t, host, step)
	g, dir := r.awaitGuest(t, "ledger", "suspended"), host+"/state/guests/ledger"
	if !g.Assignment.Suspended.Has(host) {
		t.Fatalf("%s has no image: %+v", host, g.Assignment.Suspended)
	}
	disk, err := os.Open(dir + "/disk0.raw")
	noError(t, err)
	defer disk.Close()
	stamp, err := durable.Stamp(disk, int64(g.Spec.Disks[0].SizeBytes), false, t.Context().Err)
	noError(t, err)
	term := g.Assignment.Suspended.Term
	imageIdentity := memimage.Identity{Guest: g.Name, Term: term, MemoryBytes: g.Spec.MemoryBytes, Disks: []string{stamp}}
	if step == "snapshot" {
		imageIdentity = imageIdentity.AsSnapshot(imageIdentity.Disks)
	}
	ram := make([]byte, imageIdentity.MemoryBytes)
	_, err = memimage.Read(bytes.NewReader(read(t, ipc.MemoryFile(dir, term))), imageIdentity, ram, func(uint64) error { return nil })
	noError(t, err)
	checkLedgerKeys(t, step, func(key string) bool { return bytes.Contains(ram, []byte(ledgerValue(key))) })
}

func checkLedgerDisk(t *testing.T, host, step string) {
	t.Helper()
	disk := read(t, host+"/state/guests/ledger/disk0.raw")
	if !bytes.Equal(disk, read(t, "want/"+step+".raw")) {
		t.Errorf("the disk on %s is not what it was at %s", host, step)
	}
	checkLedgerKeys(t, step, func(key string) bool { return bytes.Contains(disk, []byte(ledgerValue(key))) })
}

// checkLedgerKeys expects the keys up to a step, and no later one.
func checkLedgerKeys(t *testing.T, step string, has func(key string) bool) {
	t.Helper()
	for i, key := range ledgerSteps {
		if got, want := has(key), i <= slices.Index(ledgerSteps, step); got != want {
			t.Errorf("at %s, key %s is present: %t, want %t", step, key, got, want)
		}
	}
}
