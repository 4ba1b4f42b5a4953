package member

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/health/readiness"
	"github.com/pollux-ha/pollux/cluster/placement"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
)

// Placement counts on a third host only while that can open the guest's CD image, and readiness follows the forecast.
func TestPlacementNeedsTheCDImage(t *testing.T) {
	t.Parallel()
	quick := func(m *machine) { m.cfg.Timeouts.Standby = config.Duration(time.Second) }
	a, _, w := trio(t)
	joinAs(t, a, "c", "host", quick)
	ctx, iso := t.Context(), filepath.Join(t.TempDir(), "cd.iso")
	if err := os.WriteFile(iso, slices.Concat(make([]byte, 32769), []byte("CD001"), make([]byte, 2042)), 0o644); err != nil {
		t.Fatal(err)
	}
	s := spec()
	s.CDROM = raftstate.CDROM{Drive: true, Medium: iso}
	w.make("g", s, protectedBy("a", "b"))
	w.eventually("the guest is in the pool", func() bool {
		return second(w.client.SetPlacement(ctx, console.PlacementRequest{On: true})) == nil &&
			second(w.client.SetGuestPlacement(ctx, "g", console.GuestPlacementRequest{Pool: &placement.Rule{}})) == nil
	})
	withoutB := func(want string, moves bool) {
		w.eventually(want, func() bool {
			r, err := w.client.Readiness(ctx)
			m, refused := w.client.Maintain(ctx, "b", console.MaintenanceRequest{On: true, DryRun: true})
			return err == nil && refused == nil && m.Guests[0].ReplicaMoves == moves &&
				slices.ContainsFunc(r.Hosts, func(h readiness.Host) bool { return h.Name == "b" && strings.Contains(h.Sentence, want) })
		})
	}
	withoutB("Until they have a replica on another host", true)
	if err := os.Remove(iso); err != nil { // a and b have it open
		t.Fatal(err)
	}
	withoutB("Until it is back", false)
	w.eventually("c is refused", func() bool {
		_, err := w.client.SetHosts(ctx, "g", console.SetHostsRequest{Hosts: []string{"a", "c"}, DryRun: true})
		return isCode(err, console.CodeRefused) && strings.Contains(err.Error(), "copy the ISO image there")
	})
}
