package e2e

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/tools/demo"
	"github.com/pollux-ha/pollux/tools/testbed"
)

// The path to the witness silently drops packets of the size that the interfaces send: the status names the MTU, and
// the members keep communicating.
func TestAWayThatTakesSmallPackets(t *testing.T) {
	if !sessionOfMachines(t) {
		return
	}
	ctx, cancel := context.WithTimeout(t.Context(), 4*time.Minute)
	defer cancel()
	stage := newStageWith(t, demo.Options{NoGuest: true, MinTimeout: 2 * time.Minute})
	w, a := stage.Node("w"), stage.Node("a")
	if err := w.LimitMTU(testbed.Cluster, 1400); err != nil { // and the four bytes of a VLAN's tag, which the kernel allows for
		t.Fatal(err)
	}
	client := console.NewClient(a.Config.Socket())
	for {
		s, err := client.Status(ctx)
		if err == nil && strings.Contains(strings.Join(s.Troubles, "\n"), "packets larger than 1404 bytes are dropped on the path to ") && s.Quorum.Reachable == 3 {
			return
		}
		select {
		case <-ctx.Done():
			t.Fatalf("timed out: the status is %+v, %v", s, err)
		case <-time.After(200 * time.Millisecond):
		}
	}
}
