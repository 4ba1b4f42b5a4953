package console

import (
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

func TestWhatIsReportedOfLockstep(t *testing.T) {
	for want, l := range map[string]*ipc.Lockstep{
		"It uses checkpoints: its process runs an older release.": nil,
		"It is in lockstep now. A response waits 200µs, compared with 500µs with checkpoints. Its replica uses 0.75 CPUs of b. " +
			"Responses of primary and replica: 9 matching, 2 different, 1 late. Lockstep has saved them 1.5s.": {
			State: ipc.InLockstep, WaitUs: 201, CheckpointUs: 498, Agreed: 9, Differences: 2, Late: 1, SavedSeconds: 1.5,
		},
		"It uses checkpoints now: why. Responses of primary and replica: 0 matching, 8 different, 0 late. Lockstep has cost them 4ms. First difference: what.": {
			State: "checkpoints", Why: "why", Differed: "what", Differences: 8, SavedSeconds: -0.004,
		},
	} {
		var g Guest
		g.Primary, g.Replica, g.Processes = "a", "b", make([]Process, 2)
		g.Processes[0].Host, g.Processes[0].Status = "a", &ipc.Status{Role: ipc.RolePrimary, Lockstep: l}
		g.Processes[1].Host, g.Processes[1].Status = "b", &ipc.Status{Role: ipc.RoleReplica, SecondCopy: &ipc.SecondCopy{Processors: 0.75}}
		if reported := g.Lockstep(); reported != nil {
			t.Errorf("of a guest that is configured for checkpoints: %q", reported)
		}
		g.Spec.Mode = raftstate.Lockstep
		if got := strings.Join(g.Lockstep(), " "); got != want {
			t.Errorf("got  %s\nwant %s", got, want)
		}
	}
}
