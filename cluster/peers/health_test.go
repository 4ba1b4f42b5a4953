package peers

import (
	"math/rand/v2"
	"testing"

	"github.com/pollux-ha/pollux/cluster/health/diagnosis"
	"github.com/pollux-ha/pollux/cluster/maintenance"
	"github.com/pollux-ha/pollux/cluster/placement/eligibility"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/fencing"
)

// A guest counts as protected, and its host as safe to power off, only if the replica's host would then take it. A
// host's own report and the cluster's decisions about it are evaluated in two places, which must agree.
func TestWhoCountsAsAReplicasHostTakesTheGuest(t *testing.T) {
	r := rand.New(rand.NewPCG(25, 1))
	kinds := []raftstate.QuarantineKind{raftstate.QuarantineFencing, raftstate.QuarantineFailing, raftstate.QuarantineFlapping, "haunted"}
	guest := raftstate.Assignment{Guest: "g", Spec: raftstate.Spec{Nets: []raftstate.NetSpec{{Bridge: "lan"}}}}
	counts := 0
	for range 2000 {
		info := HostInfo{Name: "b", Networks: map[string]diagnosis.Network{"lan": {State: []fencing.Standing{fencing.Works, fencing.Lost}[r.IntN(2)]}}}
		info.ShuttingDown = r.IntN(3) == 0
		info.Leaving = info.ShuttingDown // where the daemon alone ends, the other host waits for the next one
		place := eligibility.Candidate{Host: "b", Ends: info.Leaving}
		for _, k := range kinds {
			if r.IntN(4) == 0 {
				place.Out = append(place.Out, raftstate.Quarantine{Host: "b", Kind: k, By: "a"})
			}
		}
		if r.IntN(3) == 0 {
			place.Maintenance = &maintenance.Host{Name: "b"}
		}
		_, fenced := fencedHosts(place.Out)["b"]
		if fenced || len(obstacles(guest, info)) > 0 {
			continue
		}
		counts++
		if why := place.Ineligible(eligibility.LastResort); why != "" {
			t.Fatalf("a replica on %+v counts, and its host does not take the guest: %s", place, why)
		}
	}
	if counts < 100 {
		t.Errorf("only %d hosts counted", counts)
	}
}
