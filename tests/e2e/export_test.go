package e2e

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/tools/demo"
)

// exporting is a cluster whose guest's disks are exported.
type exporting struct{ drilling }

// exports gives a guest that has lost a host its replica back, and has backup tools read its disks while it keeps
// writing. In the end it loses the other host.
func exports(t *testing.T, stage *demo.Stage, lost string) {
	if testing.Short() {
		t.Skip("too much for one emulated CPU")
	}
	for _, need := range []string{"qemu-nbd", "nbdcopy"} {
		if _, err := exec.LookPath(need); err != nil {
			t.Skip("needs " + need + ": apt-get install qemu-utils libnbd-bin")
		}
	}
	if _, err := os.Stat("/dev/fuse"); err != nil {
		t.Skipf("needs fuse: %v", err)
	}
	stage.Ignore(lost, false)
	if err := stage.Node(lost).Start(); err != nil {
		t.Fatal(err)
	}
	g, err := stage.AwaitProtected(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	x := &exporting{drilling{Stage: stage, t: t, guest: g, replica: stage.Node(g.Replica)}}
	x.await("the replica's host to know of it", func() bool {
		now, err := x.replica.Client().Guest(t.Context(), g.Name)
		return err == nil && now.Term == g.Term && now.State == g.State
	})
	if _, err := stage.Node(g.Primary).Command(t.Context(), "", "guest", "export", g.Name); !exits(err, 9) || !strings.Contains(err.Error(), "replica is on "+g.Replica) {
		t.Errorf("on the host that runs the guest: %v", err)
	}
	x.ownPointInTime()
	x.killed()
	x.endsWith("cancelled by a user", func() {
		if out, err := x.command("--probe", "tcp:6379"); err == nil || !strings.Contains(out, "are being exported") {
			t.Errorf("a drill during an export: %v\n%s", err, out)
		}
		x.must(x.Node("w").Command(t.Context(), "", "guest", "export", g.Name, "--stop"))
	})
	x.beyondTheBuffer()
	if _, err := x.replica.Command(t.Context(), "", "guest", "export", g.Name, "--timeout", "1s", "--room", "64M"); !exits(err, 1) || !strings.Contains(err.Error(), "it timed out") {
		t.Errorf("an export that is never ended: %v", err)
	}
	if now, err := x.Refresh(t.Context()); err != nil || now.Term != g.Term || now.Mode != g.Mode {
		t.Errorf("exports have cost the guest its protection: %+v, %v", now, err)
	}
	x.endsWith("is failing over to this host", func() {
		x.Ignore(g.Primary, true)
		x.must("", x.Node(g.Primary).PowerOff())
	})
	x.await("an event for each export", func() bool {
		out, _ := x.replica.Command(t.Context(), "", "events", "--member", x.replica.Config.Name, "--kind", "guest-export", "-o", "json")
		return strings.Count(out, `"kept_bytes"`) == 6
	})
	x.holds("mark", "after the snapshot")
}

func (x *exporting) must(out string, err error) string {
	x.t.Helper()
	if err != nil {
		x.t.Fatal(err)
	}
	return out
}

func (x *exporting) set(key, value string) {
	x.t.Helper()
	if r, err := connect(x.t, x.Stage).Do("SET", key, value); err != nil || r.Text != "OK" {
		x.t.Fatalf("%+v, %v", r, err)
	}
}

// during has something happen while a script runs on an export.
func (x *exporting) during(script string, happens func(), options ...string) (err error) {
	x.t.Helper()
	os.Remove(filepath.Join(x.Lab.Dir, "began"))
	exportArgs := append(append([]string{"guest", "export", x.guest.Name}, options...), "--", "sh", "-ec", `cd "$0"; : > began; `+script, x.Lab.Dir)
	var pendingCommands sync.WaitGroup
	pendingCommands.Go(func() {
		if _, err = x.replica.Command(x.t.Context(), "", exportArgs...); !x.exists("began") {
			x.t.Errorf("the command has not begun: %v", err)
		}
	})
	x.await("the program", func() bool { return x.exists("began") })
	x.awaitExport("the export", func(e *console.Export) bool { return e != nil && e.Host == x.replica.Name })
	happens()
	pendingCommands.Wait()
	return err
}

// awaitExport waits until the witness's report of the guest's export satisfies is.
func (x *exporting) awaitExport(what string, is func(*console.Export) bool) {
	x.t.Helper()
	x.await(what, func() bool {
		g, err := x.Node("w").Client().Guest(x.t.Context(), x.guest.Name)
		return err == nil && is(g.Exported())
	})
}

// ownPointInTime has the guest write between a backup and an export, and during the export.
func (x *exporting) ownPointInTime() {
	dir, err := os.MkdirTemp("/var/tmp", "pollux-export") // where hosts let people write
	x.must("", err)
	defer os.RemoveAll(dir)
	x.must(x.replica.Command(x.t.Context(), "", "guest", "backup", x.guest.Name, "--to", dir))
	image := filepath.Join(dir, x.guest.Name+"-disk0.1.index")
	x.set("mark", "before the snapshot")
	began := time.Now()
	x.must("", x.during(`until test -e written; do sleep 0.1; done; cp "$POLLUX_EXPORT/disk0.changed" .
		set -- $(tail -1 disk0.changed); nbdcopy "nbd+unix:///?socket=$POLLUX_EXPORT/disk0.nbd" - | head -c $(($1 + $2 + 1048576)) > disk0.raw`, func() {
		x.t.Logf("the disks were compared in %v", time.Since(began))
		x.set("mark", "after the snapshot")
		x.awaitExport("what is kept", func(e *console.Export) bool { return e != nil && e.KeptBytes > 0 })
		if out := x.must(x.Node("w").Command(x.t.Context(), "", "guest", "status", x.guest.Name)); !strings.Contains(out, "are exported on "+x.replica.Name) {
			x.t.Errorf("the status is\n%s", out)
		}
		x.must("", os.WriteFile(filepath.Join(x.Lab.Dir, "written"), nil, 0o600))
	}, "--since", image, "--room", "64M"))
	x.awaitExport("the export's end", func(e *console.Export) bool { return e == nil })

	disk, err := os.ReadFile(filepath.Join(x.Lab.Dir, "disk0.raw"))
	x.must("", err)
	list, err := os.ReadFile(filepath.Join(x.Lab.Dir, "disk0.changed"))
	x.must("", err)
	var changed []byte
	for line := range strings.Lines(string(list)) {
		var at, n int
		if _, err := fmt.Sscan(line, &at, &n); err != nil || at+n > len(disk) {
			x.t.Fatalf("changed are\n%s%v", list, err)
		}
		changed = append(changed, disk[at:][:n]...)
	}
	if !bytes.Contains(changed, []byte("before the snapshot")) || bytes.Contains(disk, []byte("after the snapshot")) || uint64(len(changed)) > x.guest.Spec.Disks[0].SizeBytes/4 {
		x.t.Errorf("the export is not of its point in time, or these are not its changes:\n%s", list)
	}
}

// beyondTheBuffer has the guest overwrite more than --room between two reads of an export.
func (x *exporting) beyondTheBuffer() {
	x.must("", x.during(`sum() { nbdcopy "nbd+unix:///?socket=$POLLUX_EXPORT/disk0.nbd" copy; cksum < copy; }
		sum > first; : > summed; until test -e overwritten; do sleep 0.1; done; sum > second; cmp first second; rm copy`, func() {
		x.await("the first read", func() bool { return x.exists("summed") })
		for i := range 40 {
			x.set(fmt.Sprint("large", i), strings.Repeat("x", 32<<10))
		}
		x.awaitExport("more than the buffer", func(e *console.Export) bool { return e != nil && e.KeptBytes > e.RoomBytes })
		x.must("", os.WriteFile(filepath.Join(x.Lab.Dir, "overwritten"), nil, 0o600))
	}, "--room", "1M"))
	x.awaitExport("the export's end", func(e *console.Export) bool { return e == nil })
}

// killed has the command die, which must leave no export and no server.
func (x *exporting) killed() {
	servers := func() bool {
		all, _ := filepath.Glob("/proc/[0-9]*/cmdline") // commands are not among the machine's processes
		return slices.ContainsFunc(all, func(path string) bool {
			line, _ := os.ReadFile(path)
			return bytes.HasPrefix(line, []byte("qemu-nbd\x00")) && bytes.Contains(line, []byte(x.Lab.Dir))
		})
	}
	err := x.during(`until test -e kill; do sleep 0.1; done; kill -9 $PPID`, func() {
		x.await("a server", servers)
		x.must("", os.WriteFile(filepath.Join(x.Lab.Dir, "kill"), nil, 0o600))
	}, "--room", "64M")
	if err == nil {
		x.t.Error("the command has outlived SIGKILL")
	}
	x.awaitExport("the end of its export", func(e *console.Export) bool { return e == nil })
	x.await("the end of its servers", func() bool { return !servers() })
}

// endsWith has something happen in the middle of a backup that would never end, and expects it to end for that reason.
func (x *exporting) endsWith(why string, happens func(), options ...string) {
	x.t.Helper()
	if err := x.during("sleep 3600", happens, append([]string{"--room", "64M"}, options...)...); !exits(err, 1) || !strings.Contains(err.Error(), why) {
		x.t.Errorf("an export that should end because %q: %v", why, err)
	}
}
