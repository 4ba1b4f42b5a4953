package e2e

import (
	"fmt"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/tools/lincheck"
)

// Before the supplier's upgrade: a snapshot, changes, and back. Then a backup is restored on the other host, and a clone of the running guest takes
// its place. Each time the other copy has the same afterwards, whatever it had before.
func TestGoingBack(t *testing.T) {
	if !session(t) {
		return
	}
	stage, g, dir := stageForBackups(t)
	run := func(cmdArgs ...string) string {
		t.Helper()
		out, err := stage.Node(g.Primary).Command(t.Context(), "", append([]string{"guest"}, cmdArgs...)...)
		if err != nil {
			t.Fatalf("%v: %v\n%s", cmdArgs, err, out)
		}
		return out
	}
	ask := func(cmdArgs ...string) string {
		t.Helper()
		r, err := connect(t, stage).Do(cmdArgs...)
		if err != nil || r.Type == lincheck.ErrorReply {
			t.Fatalf("%v: %+v, %v", cmdArgs, r, err)
		}
		return r.Text
	}
	stop := func() { run("stop", g.Name, "--force", "--yes") } // it has no power button
	switchover := func() {
		t.Helper()
		if err := stage.Switchover(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	// bothHold checks each host's disk: the guest reads it when it boots.
	bothHold := func(want string) {
		t.Helper()
		for _, then := range []func(){func() { switchover(); stop(); run("start", g.Name) }, func() {}} {
			if _, err := stage.AwaitProtected(t.Context()); err != nil {
				t.Fatal(err)
			}
			if got := ask("GET", "key"); got != want {
				t.Fatalf("the guest holds %q, not %q", got, want)
			}
			then()
		}
	}

	ask("SET", "key", "backed up")
	run("backup", g.Name, "--to", dir)
	ask("SET", "key", "before")
	run("snapshot", "create", g.Name, "before-upgrade", "--keep", "7d", "--note", "version 12")
	ask("SET", "key", "upgraded")
	run("clone", g.Name, "twin", "--isolated")
	ask("SET", "key", "gone wrong")
	if now, err := stage.Refresh(t.Context()); err != nil || now.Term != g.Term {
		t.Errorf("protection was lost: %+v, %v", now, err)
	}
	if out, err := stage.Node(g.Primary).Command(t.Context(), "", "fault", "inject", "process", g.Name, "--yes"); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	if _, err := stage.AwaitGuest(t.Context(), "a failover", func(now *console.Guest) bool { return now.Primary == g.Replica }); err != nil {
		t.Fatal(err)
	}
	if out := run("snapshot", "list", g.Name); !strings.Contains(out, "version 12") {
		t.Errorf("after a failover:\n%s", out)
	}
	stop()
	if out, err := stage.Node(g.Primary).Command(t.Context(), "", "guest", "snapshot", "revert", g.Name, "before-upgrade"); err == nil || !strings.Contains(out+err.Error(), "is lost") {
		t.Errorf("without a confirmation: %v\n%s", err, out)
	}
	run("snapshot", "revert", g.Name, "before-upgrade", "--yes", "--start")
	bothHold("before")

	stop()
	now, err := stage.Refresh(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	run("set", g.Name, "--disk-size", fmt.Sprintf("0=%d", 2*g.Spec.Disks[0].SizeBytes))
	other := map[string]string{g.Primary: g.Replica, g.Replica: g.Primary}[now.CurrentDisk]
	run("restore", g.Name, "--from", dir, "--host", other, "--yes", "--start")
	bothHold("backed up")
	run("snapshot", "delete", g.Name, "before-upgrade", "--yes")

	stop()
	cloned, err := stage.Node(g.Primary).Client().Guest(t.Context(), "twin")
	if err != nil || cloned.Spec.Nets[0].MAC == g.Spec.Nets[0].MAC || !cloned.Spec.Nets[0].Pulled {
		t.Fatalf("%+v, %v", cloned, err)
	}
	run("set", "twin", "--cable", "0=plugged")
	run("start", "twin")
	if got := ask("GET", "key"); got != "upgraded" {
		t.Errorf("the clone holds %q", got)
	}
}
