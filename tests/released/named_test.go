package released

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/cluster/backup/restorepoint"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/storage/cbt"
	"github.com/pollux-ha/pollux/tools/testbed"
)

// From 0.5.0 on, the storage fixture has a second guest, pacs. Its second disk is on named storage, and the guest never writes to it.
const (
	pacsDisk      = "/state/guests/pacs/disk1.raw"
	pacsDiskBytes = 4 * cbt.BlockBytes
)

const namedStorageConfig = `storage = { bulk = "/srv/pollux/%s/bulk" }` + "\n"

func pacsContent() []byte {
	data := make([]byte, pacsDiskBytes)
	_, _ = rand.NewChaCha8([32]byte{}).Read(data)
	return data
}

// runPacs leaves a stopped guest with block checksums on both hosts, an acknowledged incident, a locked snapshot and a hold.
func (r *fixtureRig) runPacs(t *testing.T) {
	noError(t, os.MkdirAll(filepath.Dir("a"+pacsDisk), 0o700))
	saveFile(t, "a"+pacsDisk, pacsContent())
	r.pollux(t, "a", "guest create pacs --hosts a,b --kernel builtin:ledger --memory 16M --disk size=3M,storage=bulk --disk %d --restart-delay 30s", pacsDiskBytes)
	r.pollux(t, "a", "guest move-disk pacs 1 bulk")
	r.pollux(t, "a", "guest start pacs")
	r.awaitGuest(t, "pacs", "protected")
	r.pollux(t, "a", "fault inject process pacs --yes")
	var incidents *console.Incidents
	r.await(t, "the incident to end", func() bool {
		var err error
		incidents, err = r.client("w").Incidents(t.Context(), console.IncidentsQuery{Guest: "pacs"})
		return err == nil && len(incidents.Incidents) == 1 && !incidents.Incidents[0].RecoveredAt.IsZero()
	})
	r.pollux(t, "w", "incident acknowledge %s --note injected", incidents.Incidents[0].ID)
	r.awaitGuest(t, "pacs", "protected")

	_, err := r.machines["a"].Exec(t.Context(), "", testbed.Binary, "--socket", r.socket("a"),
		"guest", "snapshot", "schedule", "pacs", "--when", "every 366d", "--zone", "UTC", "--keep", "3660d", "--lock", "3660d")
	noError(t, err)
	r.await(t, "the locked snapshot", func() bool { return !r.pacsSnapshot(t).Verified.IsZero() })
	r.pollux(t, "a", "backup hold pacs --reason fixture")
	for _, host := range []string{"a", "b"} {
		r.await(t, "the checksums on "+host, func() bool {
			cache, last := read(t, host+pacsDisk+cbt.Suffix), cbt.SumOf(pacsContent()[pacsDiskBytes-cbt.BlockBytes:])
			return bytes.Contains(cache, last[:])
		})
	}
	r.pollux(t, "a", "guest stop pacs --force --yes")
	r.awaitGuest(t, "pacs", "stopped")
	r.await(t, "the processes to exit", func() bool { return len(r.awaitGuest(t, "pacs", "stopped").Processes) == 0 })
	saveFile(t, "want/pacs.json", r.pollux(t, "w", "guest status pacs -o json"))
	saveFile(t, "want/incidents.json", r.pollux(t, "w", "incident list --guest pacs -o json"))
}

// pacsSnapshot returns the oldest one, or the zero Point.
func (r *fixtureRig) pacsSnapshot(t *testing.T) restorepoint.Point {
	if list, err := r.client("w").RestorePoints(t.Context(), "pacs"); err == nil && len(list.Points) > 0 {
		return list.Points[0]
	}
	return restorepoint.Point{}
}

func (r *fixtureRig) checkPacs(t *testing.T) {
	t.Run("level5", r.checkLevel5)
	t.Run("incidents", r.checkIncidents)
	t.Run("locks", r.checkLocks)
	t.Run("checksums", r.checkChecksums)
	t.Run("named", r.checkNamedStorage)
}

// The storage of a disk and the restart delay are log entries of level 5.
func (r *fixtureRig) checkLevel5(t *testing.T) {
	var want console.Guest
	noError(t, json.Unmarshal(read(t, "want/pacs.json"), &want))
	got := r.awaitGuest(t, "pacs", "stopped")
	if got.Spec.RestartDelayMS != 30000 || got.Spec.Disks[1].Storage != "bulk" || got.Assignment.Term != want.Assignment.Term {
		t.Errorf("the guest is %+v, and was %+v", got.Assignment, want.Assignment)
	}
}

func (r *fixtureRig) checkIncidents(t *testing.T) {
	var want console.Incidents
	noError(t, json.Unmarshal(read(t, "want/incidents.json"), &want))
	old := want.Incidents[0]
	var got *console.Incident
	r.await(t, "the acknowledged incident", func() bool {
		var err error
		got, err = r.client("b").Incident(t.Context(), old.ID)
		return err == nil && got.Acknowledged != nil
	})
	if got.Cause != "process-exit" || got.Host != old.Host || !got.At.Equal(old.At) || len(got.Effects) != 1 ||
		got.Effects[0].Outcome != old.Effects[0].Outcome || !reflect.DeepEqual(got.Acknowledged, old.Acknowledged) {
		t.Errorf("the incident is %+v, and was %+v", got, old)
	}
}

// The lock still protects the snapshot when the hold is released.
func (r *fixtureRig) checkLocks(t *testing.T) {
	r.await(t, "the hold and the lock", func() bool {
		reasons := r.pacsSnapshot(t).Retention
		return slices.Contains(reasons, "hold") && slices.Contains(reasons, "lock")
	})
	r.pollux(t, "a", "backup release pacs")
	snapshot := r.pacsSnapshot(t)
	_, err := r.machines["a"].Exec(t.Context(), "", testbed.Binary, "--socket", r.socket("a"), "guest", "snapshot", "delete", "pacs", snapshot.Name, "--yes")
	if err == nil || !strings.Contains(err.Error(), "lock") || snapshot.LockSeconds != 3660*24*3600 {
		t.Errorf("deleting %+v: %v", snapshot, err)
	}
}

// A block goes bad on the primary before this version has read it. Only the release's checksums can tell which copy is good.
func (r *fixtureRig) checkChecksums(t *testing.T) {
	r.pollux(t, "a", "disk check %s", r.pacsSnapshot(t).Directory) // first, because it may share that block
	var primary string
	r.await(t, "two current copies", func() bool { // the release may have killed the primary before its last marker
		g := r.awaitGuest(t, "pacs", "stopped")
		primary = g.CurrentDisk
		return g.Assignment.SecondDisk() != "" && len(g.Processes) == 0
	})
	corruptMedium(t, primary+pacsDisk)
	r.pollux(t, "a", "guest start pacs")
	r.awaitGuest(t, "pacs", "protected")
	r.await(t, "the block to be repaired", func() bool { return bytes.Equal(read(t, primary+pacsDisk), pacsContent()) })
}

// corruptMedium changes the first bytes of a file in the image, so that the file system doesn't notice.
func corruptMedium(t *testing.T, path string) {
	out, err := exec.CommandContext(t.Context(), "/sbin/xfs_io", "-r", "-c", "bmap", "-c", "fadvise -d 0 1m", path).Output()
	noError(t, err)
	var end, sector int64
	_, err = fmt.Sscanf(strings.Split(string(out), "\n")[1], "\t0: [0..%d]: %d", &end, &sector)
	image, openErr := os.OpenFile(storageImage, os.O_WRONLY, 0)
	noError(t, err, openErr)
	_, err = image.WriteAt([]byte("corrupt"), sector*512)
	noError(t, err, image.Close())
	if !bytes.HasPrefix(read(t, path), []byte("corrupt")) {
		t.Fatalf("%s is not at sector %d", path, sector)
	}
}

// Both hosts use the release's volumes, and have made no others.
func (r *fixtureRig) checkNamedStorage(t *testing.T) {
	r.awaitGuest(t, "pacs", "protected")
	for _, host := range []string{"a", "b"} {
		volumes, _ := filepath.Glob(filepath.Join(fixtureDir, host, "bulk/guests/pacs/*.raw"))
		target, err := os.Readlink(host + pacsDisk)
		if err != nil || len(volumes) != 2 || !slices.Contains(volumes, target) || !bytes.Equal(read(t, target), pacsContent()) {
			t.Errorf("%s has the volumes %q, and its disk is %q: %v", host, volumes, target, err)
		}
	}
}
