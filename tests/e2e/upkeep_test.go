package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/cluster/backup/backupstore/backupstoretest"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/tools/demo"
	"github.com/pollux-ha/pollux/tools/lincheck"
)

// stageForBackups is a cluster with its protected guest, and a directory for backups.
func stageForBackups(t *testing.T) (*demo.Stage, *console.Guest, string) {
	t.Helper()
	stage := newStage(t)
	g, err := stage.AwaitProtected(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	dir, err := os.MkdirTemp("/var/tmp", "pollux-backup") // where hosts let people write
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	return stage, g, dir
}

// What operators do with a guest over the years: its disk grows while it runs and stays protected, it is backed up, it gets other hardware, and it goes
// back to what a backup has.
func TestUpkeep(t *testing.T) {
	if !session(t) {
		return
	}
	stage, g, dir := stageForBackups(t)
	run := func(cmdArgs ...string) string {
		t.Helper()
		out, err := stage.Node(g.Primary).Command(t.Context(), "", cmdArgs...)
		if err != nil {
			t.Fatalf("%v: %v\n%s", cmdArgs, err, out)
		}
		return out
	}
	conn := connect(t, stage)
	holds := func(when, want string) {
		t.Helper()
		if r, err := conn.Do("GET", "key"); err != nil || r.Text != want {
			t.Fatalf("%s the guest holds %q, %v", when, r.Text, err)
		}
	}

	size, bridge := g.Spec.Disks[0].SizeBytes, g.Spec.Nets[0].Bridge
	for n, value := range []string{"one", "two", "three"} {
		if r, err := conn.Do("SET", "key", value); err != nil || r.Type == lincheck.ErrorReply {
			t.Fatalf("%+v, %v", r, err)
		}
		if n == 0 {
			run("guest", "set", g.Name, "--disk-size", fmt.Sprintf("0=%d", 2*size))
			run("guest", "set", g.Name, "--cable", "0=pulled")
			run("guest", "set", g.Name, "--cable", "0=plugged")
			plugIn(t, stage, g)
			holds("with a larger disk and a new one", value)
		}
		if out := run("guest", "backup", g.Name, "--to", dir); strings.Contains(out, "full backup") != (n == 0) {
			t.Errorf("backup %d: %s", n+1, out)
		}
	}
	now, err := stage.Refresh(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if now.Mode != g.Mode || now.Term != g.Term || now.Spec.Disks[0].SizeBytes != 2*size {
		t.Errorf("protection was lost, or the disk has not grown: %+v", now)
	}
	if out := run("disk", "check", dir); strings.Count(out, " intact") != 6 {
		t.Errorf("the check prints\n%s", out)
	}

	// A plan that keeps one backup, beside those that were made by hand.
	run("backup", "plan", "set", g.Name, "--to", dir, "--when", "every 366d", "--zone", "UTC", "--keep", "1", "--check")
	run("backup", "plan", "run", g.Name)
	// Only reading back finds that the first one has rotted, and the plan replaces the damaged data by itself.
	first, err := filepath.Glob(filepath.Join(dir, g.Name+".0001.*"))
	if err != nil || len(first) != 1 {
		t.Fatal(first, err)
	}
	backupstoretest.Damage(t, first[0], g.Name+"-disk0", 1)
	run("backup", "plan", "run", g.Name)
	if out := run("backup", "list"); !strings.Contains(out, first[0]) {
		t.Errorf("the list is\n%s", out)
	}
	newest, err := filepath.Glob(filepath.Join(first[0], g.Name+"-disk0.*.index"))
	if err != nil || len(newest) == 0 {
		t.Fatal(newest, err)
	}
	run("disk", "check", newest[len(newest)-1])
	run("backup", "plan", "remove", g.Name)

	// The replica has the devices that were plugged in.
	if err := stage.Switchover(t.Context()); err != nil {
		t.Fatal(err)
	}
	holds("with its new devices on the other host", "three")
	if _, err := stage.AwaitProtected(t.Context()); err != nil {
		t.Fatal(err)
	}
	plugOut(t, stage, g)
	plugIn(t, stage, g) // others of the same numbers
	if now, err = stage.Refresh(t.Context()); err != nil || now.Mode != g.Mode || now.Term != g.Term+1 {
		t.Errorf("protection was lost when devices went and came: %+v, %v", now, err)
	}
	conn = connect(t, stage)
	run("guest", "set", g.Name, "--cpus", "2")
	run("guest", "set", g.Name, "--take-back", "--memory", "96M")
	if out := run("guest", "show", g.Name); !strings.Contains(out, "stop and start: memory 96 MiB instead of 128 MiB\n") {
		t.Errorf("what waits:\n%s", out)
	}
	holds("while other hardware waits", "three")
	run("guest", "stop", g.Name, "--force", "--yes") // it has no power button
	run("guest", "set", g.Name, "--add-net", "bridge="+bridge, "--add-disk", "size=16M")
	if now, err = stage.Refresh(t.Context()); err != nil {
		t.Fatal(err)
	}
	image := filepath.Join(dir, g.Name+"-disk0.2.index")
	run("disk", "import", image, filepath.Join(stage.Lab.Dir, now.CurrentDisk, "state", "guests", g.Name, "disk0.raw"), "--force")
	run("guest", "start", g.Name)
	if _, err := stage.AwaitProtected(t.Context()); err != nil {
		t.Fatal(err)
	}
	conn = connect(t, stage)
	holds("with the second backup", "two")
	if err := stage.Switchover(t.Context()); err != nil {
		t.Fatal(err)
	}
	holds("on its other host", "two")
	if now, err = stage.Refresh(t.Context()); err != nil || len(now.Spec.Disks) != len(g.Spec.Disks)+2 || len(now.Spec.Nets) != len(g.Spec.Nets)+2 {
		t.Errorf("%+v, %v", now, err)
	}
}
