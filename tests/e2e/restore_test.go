package e2e

import (
	"os"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/trial/history"
)

// Before the supplier's upgrade: a snapshot, changes, and back. Then a backup is restored on the other host, and a clone of the running guest takes
// its place. Each time the other copy has the same afterwards, whatever it had before.
func TestGoingBack(t *testing.T) {
	if !session(t) {
		return
	}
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
	run := func(words ...string) string {
		t.Helper()
		out, err := stage.Node(g.Primary).Command(t.Context(), "", append([]string{"guest"}, words...)...)
		if err != nil {
			t.Fatalf("%v: %v\n%s", words, err, out)
		}
		t.Logf("%v:\n%s", words, out)
		return out
	}
	ask := func(words ...string) string {
		t.Helper()
		r, err := connect(t, stage).Do(words...)
		if err != nil || r.Type == history.ErrorReply {
			t.Fatalf("%v: %+v, %v", words, r, err)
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
	// bothHold looks at each host's disk: the guest reads it when it boots.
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
	if now, err := stage.Fresh(t.Context()); err != nil || now.Term != g.Term {
		t.Errorf("protection was lost: %+v, %v", now, err)
	}
	switchover()
	if out := run("snapshot", "list", g.Name); !strings.Contains(out, "version 12") {
		t.Errorf("after a switchover:\n%s", out)
	}
	stop()
	if out, err := stage.Node(g.Primary).Command(t.Context(), "", "guest", "snapshot", "revert", g.Name, "before-upgrade"); err == nil || !strings.Contains(out+err.Error(), "is lost") {
		t.Errorf("without a confirmation: %v\n%s", err, out)
	}
	run("snapshot", "revert", g.Name, "before-upgrade", "--yes", "--start")
	bothHold("before")

	stop()
	run("set", g.Name, "--disk-size", "0=1G")
	now, err := stage.Fresh(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	other := map[string]string{g.Primary: g.Replica, g.Replica: g.Primary}[now.CurrentDisk]
	run("restore", g.Name, "--from", dir, "--host", other, "--yes", "--start")
	bothHold("backed up")
	run("snapshot", "delete", g.Name, "before-upgrade", "--yes")

	stop()
	twin, err := stage.Node(g.Primary).Client().Guest(t.Context(), "twin")
	if err != nil || twin.Spec.Nets[0].MAC == g.Spec.Nets[0].MAC || !twin.Spec.Nets[0].Pulled {
		t.Fatalf("%+v, %v", twin, err)
	}
	run("set", "twin", "--cable", "0=plugged")
	run("start", "twin")
	if got := ask("GET", "key"); got != "upgraded" {
		t.Errorf("the clone holds %q", got)
	}
}
