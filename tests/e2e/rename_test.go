package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/cluster/health"
	"github.com/pollux-ha/pollux/console"
)

// Two guests exchange their names while a host is off. One has run, and the other has only an imported image.
func TestRenameWhileAHostIsOff(t *testing.T) {
	if !session(t) {
		return
	}
	r := newRoutine(t)
	run := func(line string) string { t.Helper(); return r.command(strings.Fields(line)...) }
	swap := func() {
		run("guest rename " + largeGuest + " spare")
		run("guest rename other " + largeGuest)
		run("guest rename spare other")
	}
	r.guest("hosts", "a,b")
	r.protected()
	r.guest("snapshot create", "awake", "--memory")
	saved := r.acked.Load()
	r.count()
	r.guest("stop", "--yes")
	r.twoCopies()

	run("guest create typo --hosts a --kernel builtin:ledger --memory 32M --disk size=1M")
	image := func(guest string) string { return filepath.Join(r.Node("a").Config.GuestDir(guest), "disk0.raw") }
	hasImage := func(guest string) {
		r.await("the image of "+guest, func() bool { got, _ := os.ReadFile(image(guest)); return string(got) == "imported" })
	}
	r.must(os.MkdirAll(filepath.Dir(image("typo")), 0o700))
	r.must(os.WriteFile(image("typo"), []byte("imported"), 0o600))
	run("guest rename typo other")
	hasImage("other")

	r.powerCycle("b", swap)
	hasImage(largeGuest)
	r.await("b to move its copy", func() bool {
		_, err := os.Stat(filepath.Join(r.Node("b").Config.GuestDir("other"), "disk0.raw"))
		return err == nil
	})
	if out := run("events --guest other"); !strings.Contains(out, "awake") || strings.Contains(out, "typo") {
		t.Errorf("the events of the renamed guest are\n%s", out)
	}
	r.powerCycle("b", swap)
	hasImage("other")
	r.until("both copies", func(g *console.Guest) bool { return g.Assignment.SecondDisk() != "" })
	r.startsMirrored("Start after renames", "start")

	// Its data and its saved memory are usable under another name.
	r.guest("stop", "--yes")
	r.twoCopies()
	run("guest rename " + largeGuest + " ehr")
	run("guest start ehr")
	r.count()
	run("guest stop ehr --yes")
	run("guest snapshot revert ehr awake --yes --start")
	r.await("the guest to resume", func() bool {
		g, err := r.Node("w").Client().Guest(t.Context(), "ehr")
		return err == nil && g.State == health.Protected
	})
	r.acked.Store(saved)
	r.count()
	for _, host := range []string{"a", "b"} {
		if left, _ := filepath.Glob(filepath.Join(r.Node(host).Config.StateDir, "deleted", "*")); len(left) > 0 {
			t.Errorf("%s has set aside %v", host, left)
		}
	}
}
