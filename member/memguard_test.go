package member

import (
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/host/memguard"
	"github.com/pollux-ha/pollux/console"
)

// A host that can't keep guests out of its swap space starts none, reports why, and recovers without a restart.
func TestNoGuestStartsWhereItCouldBeSwapped(t *testing.T) {
	t.Parallel()
	a, _, _ := trio(t)
	root := t.TempDir()
	swaps := root + "/proc/swaps"
	if err := errors.Join(os.Mkdir(root+"/proc", 0o755), os.WriteFile(swaps, []byte("Filename\n/dev/sda2\n"), 0o644)); err != nil {
		t.Fatal(err)
	}
	a.stop()
	a.run = Program{Version: program.Version, MemoryGuard: memguard.New(root)}.RunHost
	a.start()
	a.catchesUp()
	a.counts(3)
	a.eventually("the alarm is raised", func() bool { return a.alarm(alarms.MemoryUnsafe, "a") != nil })
	if g, err := a.client.Create(t.Context(), console.CreateRequest{Name: "g", Spec: spec()}); err != nil || !strings.Contains(strings.Join(g.Warnings, " "), "swapoff") {
		t.Fatalf("%+v, %v", g, err)
	}
	_, err := a.client.Start(t.Context(), "g", console.StartRequest{})
	requireError(t, "start", err, console.CodeTimeout, "swapoff")
	if err := os.Remove(swaps); err != nil {
		t.Fatal(err)
	}
	a.sees("protected", protectedBy("a", "b"))
}
