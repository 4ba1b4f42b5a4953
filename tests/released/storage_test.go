package released

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/cluster/backup/backupstore"
	"github.com/pollux-ha/pollux/cluster/backup/restorepoint"
	"github.com/pollux-ha/pollux/storage/encryption"
	"github.com/pollux-ha/pollux/storage/fsproxy"
	"github.com/pollux-ha/pollux/storage/volume"
)

// The storage fixture is an XFS image, because tracking files depend on inode numbers and change times, and snapshots on shared extents.
const (
	simulatedBinary = "../../bin/simkvm/pollux"
	storageImage    = "/srv/storage.xfs"
)

func runTool(t *testing.T, argv ...string) {
	t.Helper()
	if out, err := exec.CommandContext(t.Context(), argv[0], argv[1:]...).CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", argv, err, out)
	}
}

// storageRig mounts the image that a command creates.
func storageRig(t *testing.T, create ...string) *fixtureRig {
	return newRig(t, simulatedBinary, func() {
		runTool(t, create...)
		runTool(t, "mount", "-o", "loop,nouuid", storageImage, fixtureDir)
	})
}

func TestWriteStorageFixture(t *testing.T) {
	if *writeFixtures == "" {
		t.Skip("needs -write-fixtures: it runs once for each release")
	}
	if !inNamespaces(t) {
		return
	}
	tarball, err := filepath.Abs("testdata/storage/" + *writeFixtures + ".tar.gz")
	noError(t, err)
	r := storageRig(t, "/sbin/mkfs.xfs", "-q", "-d", "file,size=16g,name="+storageImage)
	for _, dir := range append([]string{"want", "backups", "sites"}, rigMachines...) {
		noError(t, os.Mkdir(dir, 0o755))
	}
	for _, host := range []string{"a", "b"} {
		noError(t, os.Mkdir(host+"/bulk", 0o700))
		saveFile(t, host+"/bulk/"+volume.Marker, nil)
	}
	saveFile(t, "want/version", r.pollux(t, "a", "version"))
	r.createClusters(t)
	r.pollux(t, "a", "encryption new-key recovery.key")
	r.pollux(t, "a", "encryption enable --key-file recovery.key --yes")
	r.runPacs(t)
	iso := make([]byte, 64<<10)
	copy(iso[32769:], "CD001")
	saveFile(t, "want/install.iso", iso)
	r.pollux(t, "a", "image upload want/install.iso")
	r.pollux(t, "a", "guest create ledger --mode mirror --hosts a,b --kernel builtin:ledger --memory 16M --disk 3M --net lan "+
		"--cmdline ip=10.77.0.10/24 --cdrom library:install.iso --start")
	r.awaitGuest(t, "ledger", "mirrored")
	r.redis(t, "LEDGER.BURN", "1")
	r.await(t, "the guest to count", func() bool { return r.redis(t, "LEDGER.COUNT").Number > 0 })
	r.redis(t, "LEDGER.BURN", "0")
	for _, step := range ledgerSteps {
		r.redis(t, "SET", step, ledgerValue(step))
		if strings.HasPrefix(step, "backup") {
			r.redis(t, "SET", "padding", strings.Repeat("x", 64<<10))
		}
		saveFile(t, "want/"+step+".raw", read(t, "a/state/guests/ledger/disk0.raw"))
		switch step {
		case "snapshot":
			r.pollux(t, "a", "guest snapshot create ledger kept --host a")
		case "suspend":
			r.pollux(t, "a", "guest suspend ledger")
		default:
			r.pollux(t, "a", "guest backup ledger --host a --to %s/backups", fixtureDir)
		}
	}
	r.awaitGuest(t, "ledger", "suspended")
	r.await(t, "four verified restore points", func() bool {
		list, err := r.client("w").RestorePoints(t.Context(), "ledger")
		return err == nil && len(slices.DeleteFunc(list.Points, func(p restorepoint.Point) bool { return p.Verified.IsZero() })) == 4
	})
	saveFile(t, "want/points.json", r.pollux(t, "w", "guest restore-points ledger -o json"))
	noError(t, r.net.Close())
	for _, name := range rigMachines {
		noError(t, os.RemoveAll(name+"/run"), os.Remove(name+"/daemon.log"))
	}
	unix.Sync()
	runTool(t, "/sbin/fstrim", fixtureDir)
	noError(t, os.Chdir("/"), unix.Unmount(fixtureDir, 0))
	runTool(t, "tar", "-C", "/srv", "-cSzf", tarball, filepath.Base(storageImage))
}

// A release's mirrored guest runs again, on the simulated KVM, and its restore points and library image are usable.
func TestFixtureStorage(t *testing.T) {
	if _, err := os.Stat(simulatedBinary); err != nil {
		t.Skip("needs bin/simkvm/pollux: make build-simkvm")
	}
	eachTarball(t, "testdata/storage", func(t *testing.T, tarball string) {
		if !inNamespaces(t) {
			return
		}
		archive, err := os.Open(tarball) // before the rig covers /srv
		noError(t, err)
		defer archive.Close()
		r := storageRig(t, "tar", "-C", "/srv", "-xzf", fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), archive.Fd()))
		forgetRaftLocation(t)
		r.start(t, "b", "w")
		t.Run("catalog", r.checkCatalog)
		r.start(t, "a")
		r.awaitCluster(t, "w", "a", "b")
		t.Run("library", r.checkLibrary)
		t.Run("mirror", r.checkMirror)
		t.Run("tracking", r.checkTracking)
		r.pollux(t, "a", "guest stop ledger --force --yes")
		t.Run("reflink", r.checkReflink)
		t.Run("encrypted", r.checkEncryptedChain)
		if filepath.Base(tarball) != "0.4.0.tar.gz" {
			r.checkPacs(t)
		}
	})
}

func storedPoints(t *testing.T, listing []byte) []restorepoint.Point {
	var list struct{ Points []restorepoint.Point }
	noError(t, json.Unmarshal(listing, &list))
	for i := range list.Points {
		p := &list.Points[i]
		p.Status, p.Verified, p.Hosts = "", time.Time{}, nil // these follow the hosts and the date
	}
	return list.Points
}

// The host that has the snapshot is off, so the list comes from the Raft log.
func (r *fixtureRig) checkCatalog(t *testing.T) {
	want := storedPoints(t, read(t, "want/points.json"))
	r.await(t, "the release's restore points", func() bool {
		_, err := r.client("w").RestorePoints(t.Context(), "ledger")
		return err == nil && len(want) == 4 && reflect.DeepEqual(storedPoints(t, r.pollux(t, "w", "guest restore-points ledger -o json")), want)
	})
}

func (r *fixtureRig) checkLibrary(t *testing.T) {
	iso := read(t, "want/install.iso")
	r.await(t, "the image on both hosts", func() bool {
		return regexp.MustCompile(`install\.iso .* a,b .*ledger`).Match(r.pollux(t, "w", "image list"))
	})
	for _, host := range []string{"a", "b"} {
		if !bytes.Equal(read(t, fmt.Sprintf("%s/state/image-library/%x", host, sha256.Sum256(iso))), iso) {
			t.Errorf("the image on %s has changed", host)
		}
	}
}

// The guest resumes from an encrypted memory file.
func (r *fixtureRig) checkMirror(t *testing.T) {
	checkLedgerDisk(t, "b", "suspend")
	r.pollux(t, "a", "guest resume ledger --host a")
	r.awaitGuest(t, "ledger", "mirrored")
	checkLedgerKeys(t, "suspend", func(key string) bool { return r.redis(t, "GET", key).Text == ledgerValue(key) })
	if r.redis(t, "LEDGER.COUNT").Number == 0 {
		t.Error("the guest has rebooted")
	}
}

// repack copies the last backup of the release's chain to a new directory, as a packed one. No daemon reads a disk for it.
func repack(t *testing.T, to string) {
	keys, err := encryption.Parse(string(read(t, "recovery.key")))
	noError(t, err, os.Mkdir(to, 0o700))
	keys.Current = keys.Public()[0]
	from, err := fsproxy.OpenLocal("backups")
	noError(t, err)
	defer from.Close()
	last, err := backupstore.OpenBackup(from, "ledger", 0, keys)
	noError(t, err)
	defer last.Close()
	dir, err := fsproxy.OpenLocal(to)
	noError(t, err)
	set, err := backupstore.Begin(dir, []string{"ledger-disk0"})
	noError(t, err)
	defer set.Close()
	set.Pack(0)
	noError(t, set.UseKeys(func() encryption.Keys { return keys }), set.Describe(*last.Description))
	noError(t, set.Take(t.Context(), 0, last.Disks["disk0"], func(int64) {}))
}

// With the release's tracking, an incremental backup reads only the block that has changed since. The release's chain
// can't be its base, so the next backup beside that chain is a full one.
func (r *fixtureRig) checkTracking(t *testing.T) {
	const log = "a/state/events.jsonl"
	repack(t, "backups/packed")
	old := len(read(t, log))
	r.pollux(t, "a", "guest backup ledger --host a --to %s/backups/packed", fixtureDir)
	var found [][]byte
	r.await(t, "the backup's event", func() bool {
		found = regexp.MustCompile(`"read_bytes":(\d+)`).FindSubmatch(read(t, log)[old:])
		return found != nil
	})
	if n, _ := strconv.Atoi(string(found[1])); n != 64<<10 {
		t.Errorf("the backup has read %d bytes", n)
	}
	r.pollux(t, "a", "guest restore ledger --host a --from %s/backups/packed --as copy --isolated --yes", fixtureDir)
	if !bytes.Equal(read(t, "a/state/guests/copy/disk0.raw"), read(t, "a/state/guests/ledger/disk0.raw")) {
		t.Error("the incremental backup differs from the disk")
	}
	r.pollux(t, "a", "guest backup ledger --host a --to %s/backups", fixtureDir)
}

func (r *fixtureRig) checkReflink(t *testing.T) {
	points := storedPoints(t, read(t, "want/points.json"))
	i := slices.IndexFunc(points, func(p restorepoint.Point) bool { return p.Reflink })
	if i < 0 {
		t.Fatal("the fixture has no reflink snapshot")
	}
	r.pollux(t, "a", "disk check %s", points[i].Directory)
	r.pollux(t, "a", "guest snapshot revert ledger kept --yes")
	checkLedgerDisk(t, "a", "snapshot")
}

// The chain opens with the host's key, and with the recovery key alone.
func (r *fixtureRig) checkEncryptedChain(t *testing.T) {
	for i, step := range []string{"backup1", "backup2", "backup3", "suspend"} {
		r.pollux(t, "a", "guest restore ledger --host a --from %s/backups --backup %d --yes", fixtureDir, i+1)
		checkLedgerDisk(t, "a", step)
	}
	r.pollux(t, "s", "disk import backups/ledger-disk0.3.qcow2.age recovered.raw --key-file recovery.key")
	if !bytes.Equal(read(t, "recovered.raw"), read(t, "want/backup3.raw")) {
		t.Error("the recovery key gives another disk")
	}
}
