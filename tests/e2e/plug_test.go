package e2e

import (
	"slices"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/tools/demo"
)

// plugIn gives a running guest one more disk and one more NIC.
func plugIn(t *testing.T, stage *demo.Stage, g *console.Guest) {
	t.Helper()
	out, err := stage.Node("w").Command(t.Context(), "", "guest", "set", g.Name, "--add-disk", "size=8M", "--add-net", "bridge="+g.Spec.Nets[0].Bridge+",queues=2")
	if err != nil {
		t.Fatalf("hot plug: %v\n%s", err, out)
	}
	awaitDevices(t, stage)
}

// awaitDevices waits until no disk or NIC change is pending.
func awaitDevices(t *testing.T, stage *demo.Stage) {
	t.Helper()
	err := stage.Await(t.Context(), "the end of hot plug", func(*ipc.Status) bool {
		now, err := stage.Refresh(t.Context())
		return err == nil && !now.Assignment.Waiting.ChangesDevices()
	})
	if err != nil {
		t.Fatal(err)
	}
}

// plugOut removes what plugIn has added. Pollux' own guest ejects nothing: the status reports that, and a reset
// releases the devices.
func plugOut(t *testing.T, stage *demo.Stage, g *console.Guest) {
	t.Helper()
	w, commandErr := stage.Node("w"), make(chan error, 1)
	go func() {
		_, err := w.Command(t.Context(), "", "guest", "set", g.Name, "--remove-disk", "1", "--remove-net", "1")
		commandErr <- err
	}()
	err := stage.Await(t.Context(), "the guest is asked", func(s *ipc.Status) bool {
		return s.Plugging != nil && slices.Equal(s.Plugging.Held, []string{"disk 1", "network card 1"}) && strings.Contains(s.Detail, "released disk 1")
	})
	if err != nil {
		t.Fatal(err)
	}
	if out, err := w.Command(t.Context(), "", "guest", "show", g.Name); err != nil || !strings.Contains(out, "pending hot plug: disk 1 is removed, NIC 1 is removed\n") {
		t.Errorf("what waits: %v\n%s", err, out)
	}
	if out, err := w.Command(t.Context(), "", "guest", "reset", g.Name, "--yes"); err != nil {
		t.Fatalf("reset: %v\n%s", err, out)
	}
	if err := <-commandErr; err != nil {
		t.Fatal(err)
	}
	awaitDevices(t, stage)
}
