package e2e

import (
	"bytes"
	"cmp"
	"crypto/rand"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/backup/restorepoint"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/storage/volume"
	"github.com/pollux-ha/pollux/tests/parts/s3"
	"github.com/pollux-ha/pollux/tools/demo"
	"github.com/pollux-ha/pollux/tools/testbed"
)

// newReader returns a cluster without a guest. backups takes the place of the manual's file server.
func newReader(t *testing.T, backups string) *reader {
	return &reader{large: newEmptyLarge(t, demo.Options{Silence: 2 * time.Second}), host: "a", examples: []string{"/backup/pollux", backups}}
}

// createGuest starts the guest with its primary on a, and stores a value in it.
func (r *reader) createGuest(value string, options ...string) {
	r.guest("create", append([]string{"--hosts", "a,b", "--kernel", "builtin:ledger", "--memory", "32M", "--cpus", "1", "--net", "bridge=lan",
		"--cmdline", "ip=10.77.0.10/24 quiet=1", "--start", "--disk", "size=16M"}, options...)...)
	r.protected()
	_, err := r.connect().Do("SET", "key", value)
	r.must(err)
}

func (r *reader) guestHolds(value string) {
	r.t.Helper()
	if got, err := r.connect().Do("GET", "key"); err != nil || got.Text != value {
		r.t.Fatalf("the guest holds %q, want %q: %v", got.Text, value, err)
	}
}

func (r *reader) restorePoints() []console.RestorePoint {
	list, err := r.Node("a").Client().RestorePoints(r.t.Context(), largeGuest)
	r.must(err)
	return list.Points
}

// addStorage follows the manual, with a directory in place of each drive.
func (r *reader) addStorage() {
	steps := manualSteps(r.t, "storage.md", "Add a storage")
	for _, host := range []string{"a", "b"} {
		dir := filepath.Join(r.Node(host).Dir, "bulk")
		r.must(errors.Join(os.Mkdir(dir, 0o700), os.WriteFile(filepath.Join(dir, volume.Marker), nil, 0o600)))
		r.configure(host, "\n[storage]\nbulk = \""+dir+"\"\n")
		r.run(host, steps[0].command)
	}
	r.follow(steps[1:]...)
}

// filesWith lists the files below a directory that contain a text.
func filesWith(t *testing.T, root, text string) (found []string) {
	err := filepath.WalkDir(root, func(path string, e fs.DirEntry, err error) error {
		var data []byte
		if err == nil && e.Type().IsRegular() {
			data, err = os.ReadFile(path)
		}
		if bytes.Contains(data, []byte(text)) {
			found = append(found, path)
		}
		if errors.Is(err, fs.ErrNotExist) { // a daemon's temporary file
			return nil
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return found
}

// A guest's life by the manual: it moves to new storage, is backed up, and is erased from its hosts, a former host and the file server.
func TestStorageAndEraseProcedures(t *testing.T) {
	if !session(t) {
		return
	}
	backups, patient := t.TempDir(), rand.Text()
	r := newReader(t, backups)
	r.must(r.AddHost(t.Context(), "c"))
	r.createGuest(patient)
	for _, replica := range []string{"c", "b"} {
		r.guest("hosts", "a,"+replica)
		r.await("the replica on "+replica, func() bool { return r.protected().Replica == replica })
	}
	r.addStorage()
	r.examples = append(r.examples, "size=100G", "size=16M")
	r.follow(manualSteps(t, "storage.md", "Put disks on a storage")...)
	r.protected()
	r.guestHolds(patient)
	r.follow(manualSteps(t, "backup.md", "Schedule nightly backups")...)
	r.examples = slices.Concat([]string{"/backup/pollux/ehr.0001.2027-01-09", r.restorePoints()[0].Directory}, r.examples)
	r.guest("snapshot create", "before")
	for _, host := range []string{"a", "b", "c"} {
		if filesWith(t, r.Node(host).Dir, patient) == nil {
			t.Fatalf("%s has nothing to erase", host)
		}
	}

	for _, step := range manualSteps(t, "erase.md", "Erase the disks and backups") {
		if strings.Contains(step.command, "purge-deleted b") { // "for each host in the list"
			r.follow(manualStep{command: "pollux storage --deleted", output: []string{"c default ehr"}}, manualStep{command: "pollux storage purge-deleted c ehr"})
		}
		r.follow(step)
	}
	if left := filesWith(t, r.Lab.Dir, patient); left != nil {
		t.Errorf("the guest's data remains in %q", left)
	}
	if left, err := os.ReadDir(backups); err != nil || len(left) > 0 {
		t.Errorf("backups remain: %v, %v", left, err)
	}
}

func TestEraseAtASiteProcedure(t *testing.T) {
	if !session(t) {
		return
	}
	p, patient := newSitePair(t, ""), rand.Text()
	p.link("--rpo", "15s")
	p.create(8 << 20)
	_, err := p.connect().Do("SET", "key", patient)
	p.must(err)
	p.north[0].run("backup", "plan", "set", largeGuest, "--to", t.TempDir(), "--when", "every 366d")
	p.north[0].run("backup", "plan", "run", largeGuest)
	p.awaitStandbys(1)
	p.await("the retained copy", func() bool {
		images, _ := filepath.Glob(p.backups + "/north/*/*/*.qcow2")
		return images != nil
	})
	if filesWith(t, p.south.Dir, patient) == nil {
		t.Fatal("the standby disks have nothing to erase")
	}
	p.guest("stop", "--yes")
	p.guest("delete", "--yes")

	examples := strings.NewReplacer("ehr", largeGuest, "/srv/sites", p.backups, "/var/lib/pollux", p.south.Dir+"/state")
	for _, step := range manualSteps(t, "erase.md", "Erase the copies at a recovery site") {
		switch words := strings.Fields(examples.Replace(step.command)); {
		case step.command == "systemctl stop pollux":
			p.must(p.south.PowerOff())
			p.must(p.south.PowerOn())
		case step.command == "systemctl start pollux":
			p.south.start()
		case words[0] == "pollux":
			p.insist(p.south, words[1:]...)
		default:
			_, err := p.south.Exec(t.Context(), "", words[0], words[1:]...)
			p.must(err)
		}
	}
	if left := filesWith(t, p.south.Dir, patient); left != nil {
		t.Errorf("the guest's data remains in %q", left)
	}
	if left, _ := filepath.Glob(p.backups + "/north/" + largeGuest); left != nil {
		t.Errorf("retained copies remain in %q", left)
	}
	p.await("the site to list no copies", func() bool {
		s := p.south.site("north")
		return s.Name != "" && len(s.Copies) == 0
	})
}

// Both copies of a block are damaged. The first time it is repaired from a backup, and the second time accepted.
func TestRepairProcedure(t *testing.T) {
	if !session(t) {
		return
	}
	const offset = 1 << 20
	r, good := newReader(t, t.TempDir()), bytes.Repeat([]byte(rand.Text()[:16]), 4<<20/16)
	disk := func(host string) string { return filepath.Join(filepath.Dir(r.disk(host)), "disk1.raw") }
	r.must(errors.Join(os.MkdirAll(filepath.Dir(disk("a")), 0o700), os.WriteFile(disk("a"), good, 0o600)))
	r.createGuest("chart", "--disk", "size=4M")
	damage := func() {
		for _, host := range []string{"a", "b"} {
			r.guest("backup", "--to", t.TempDir(), "--host", host) // records the checksums
		}
		for _, host := range []string{"a", "b"} {
			f, err := os.OpenFile(disk(host), os.O_WRONLY, 0)
			r.must(err)
			_, err = f.WriteAt([]byte("damage on "+host), offset)
			r.must(cmp.Or(err, f.Close()))
		}
		r.guest("backup", "--to", t.TempDir(), "--host", "a") // finds the damage sooner than the scrub
	}
	bothHold := func(want []byte) {
		t.Helper()
		r.protected()
		r.guestHolds("chart")
		for _, host := range []string{"a", "b"} {
			if got, err := os.ReadFile(disk(host)); err != nil || !bytes.Equal(got, want) {
				t.Fatalf("the disk on %s differs: %v", host, err)
			}
			if saved := filesWith(t, filepath.Join(r.Node(host).Dir, "range.old"), "damage on "+host); saved == nil {
				t.Errorf("the version of %s was not saved", host)
			}
		}
		r.await("the alarm to clear", func() bool {
			return !strings.Contains(r.run("a", "pollux alarm list -o json"), string(alarms.DiskDamaged))
		})
	}

	damage()
	first := r.restorePoints()[0]
	if first.Status != restorepoint.Good {
		t.Fatalf("the first backup is %s", first.Status)
	}
	r.examples = append(r.examples, "3f9a1c07b2e4", first.ID)
	steps := manualSteps(t, "storage.md", "Repair a damaged block")
	r.follow(steps...)
	bothHold(good)

	damage()
	saved := slices.IndexFunc(steps, func(s manualStep) bool { return strings.Contains(s.command, "range.old") })
	start := slices.IndexFunc(steps, func(s manualStep) bool { return s.command == "pollux guest start ehr" })
	r.follow(slices.Concat(steps[:saved+1], manualSteps(t, "storage.md", "Accept the data as it is"), steps[start:])...)
	copy(good[offset:], "damage on a")
	bothHold(good)
}

// The new cluster gets only the backups and the recovery key.
func TestLostClusterProcedure(t *testing.T) {
	const dirVariable = "POLLUX_E2E_SURVIVING_DIR" // each cluster has a session of its own
	if !testbed.InSession() {
		t.Setenv(dirVariable, t.TempDir())
	}
	dir := os.Getenv(dirVariable)
	cluster := func(t *testing.T) *reader {
		r := newReader(t, dir)
		r.examples = append(r.examples, "recovery.key", dir+"/recovery.key")
		return r
	}
	t.Run("old", func(t *testing.T) {
		if !session(t) {
			return
		}
		r := cluster(t)
		r.createGuest("chart")
		r.guest("tag", "clinical")
		r.follow(manualSteps(t, "encryption.md", "Enable encryption")...)
		r.follow(manualSteps(t, "backup.md", "Schedule nightly backups")...)
	})
	t.Run("new", func(t *testing.T) {
		if !session(t) {
			return
		}
		r := cluster(t)
		r.follow(manualSteps(t, "lost-cluster.md", "Restore the guests")...)
		if g := r.protected(); !slices.Equal(g.Tags, []string{"clinical"}) {
			t.Errorf("the guest has the tags %q", g.Tags)
		}
		r.guestHolds("chart")
	})
}

func TestObjectStorageProcedure(t *testing.T) {
	if s3.Install(t); !session(t) {
		return
	}
	r := newReader(t, "")
	attachS3(t, r.Stage, "a", "b")
	r.createGuest("chart")
	r.examples = []string{"disk check", "disk check --config " + r.Node("a").ConfigFile}
	r.follow(manualSteps(t, "backup.md", "Object storage (S3)")...)
	r.follow(manualSteps(t, "backup.md", "Object Lock")...)
	r.follow(manualStep{command: "pollux backup plan run ehr"}, manualStep{command: "pollux guest restore-points ehr", output: []string{"lock"}})
}
