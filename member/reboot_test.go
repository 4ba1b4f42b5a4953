package member

import (
	"testing"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
)

func TestReboot(t *testing.T) {
	t.Parallel()
	_, _, w := trio(t)
	ctx := t.Context()
	w.make("g", spec(), protectedBy("a", "b"))
	before, err := w.client.SetHardware(ctx, "g", console.SetHardwareRequest{Hardware: raftstate.Hardware{MemoryBytes: 2 * spec().MemoryBytes}})
	if err != nil {
		t.Fatal(err)
	}
	g, err := w.client.Reboot(ctx, "g", console.RebootRequest{})
	if err != nil || g.Assignment.Primary == before.Assignment.Primary || g.Spec.MemoryBytes != 2*before.Spec.MemoryBytes || g.Assignment.Halted != "" {
		t.Fatalf("after the reboot: %+v, %v", g, err)
	}
	w.sees("protected again", protectedBy("a", "b"))
	if s, err := w.client.Status(ctx); err != nil || len(s.Incidents) > 0 {
		t.Errorf("a reboot is no incident: %+v, %v", s, err)
	}
	if _, err := w.client.Stop(ctx, "g", console.StopRequest{}); err != nil {
		t.Fatal(err)
	}
	requireError(t, "a reboot of a stopped guest", second(w.client.Reboot(ctx, "g", console.RebootRequest{})), console.CodeRefused, "start or resume it")
}
