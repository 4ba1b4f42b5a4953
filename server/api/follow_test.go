package api

import (
	"errors"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/failover/evacuation"
	"github.com/pollux-ha/pollux/cluster/health"
	"github.com/pollux-ha/pollux/cluster/operations"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/errdefs"
)

func TestGoals(t *testing.T) {
	guest := func(mode raftstate.Mode, desired raftstate.Desired, term, primaryTerm raftstate.Term) raftstate.Assignment {
		return raftstate.Assignment{Mode: mode, Desired: desired, Term: term, PrimaryTerm: primaryTerm}
	}
	const on, off = raftstate.DesiredRunning, raftstate.DesiredStopped
	before := guest(raftstate.Protected, on, 2, 1)
	mirrored := guest(raftstate.Protected, on, 3, 1)
	mirrored.Mirrored, mirrored.ModeChanges = true, 1
	for name, c := range map[string]struct {
		goal    goal
		now     raftstate.Assignment
		elapsed time.Duration
		reached bool
		err     error
	}{
		"starting":                               {goalRunning, guest(raftstate.Stopped, on, 2, 1), time.Hour, false, nil},
		"the dead primary has not been replaced": {goalRunning, before, 0, false, nil},
		"started":                                {goalRunning, guest(raftstate.Solo, on, 3, 3), 0, true, nil},
		"started and stopped between polls":      {goalRunning, guest(raftstate.Stopped, off, 4, 3), 0, true, nil},
		"start taken back":                       {goalRunning, guest(raftstate.Stopped, off, 2, 1), 0, false, operations.ErrSuperseded},
		"failover while stopping":                {goalStopped, guest(raftstate.Solo, off, 3, 3), 0, false, nil},
		"stop taken back":                        {goalStopped, before, 0, false, operations.ErrSuperseded},
		"switchover lost":                        {goalSwitched, before, time.Hour, false, errdefs.ErrTimeout},
		"replica lost during a switchover":       {goalSwitched, guest(raftstate.Protected, on, 4, 1), 0, false, evacuation.ErrReplicaLost},
		"mode change during a switchover":        {goalSwitched, mirrored, 0, false, nil},
		"mode change during a renewal":           {goalRenewed, mirrored, 0, false, nil},
		"only mirrored":                          {goalProtected, mirrored, 0, false, nil},
		"renewed, but without its memory":        {goalRenewed, raftstate.Assignment{Mode: raftstate.Protected, Mirrored: true, Desired: on, Term: 4}, 0, false, nil},
		"suspending":                             {goalSuspended, before, 0, false, nil},
		"suspend lost":                           {goalSuspended, before, time.Hour, false, errdefs.ErrTimeout},
		"protected":                              {goalProtected, before, 0, true, nil},
		"still the old replica":                  {goalRenewed, before, 0, false, nil},
		"renewed":                                {goalRenewed, guest(raftstate.Protected, on, 4, 1), 0, true, nil},
	} {
		if reached, err := c.goal.reached(before, c.now, c.elapsed, func() string { return health.Down }); reached != c.reached || !errors.Is(err, c.err) {
			t.Errorf("%s: %v, %v", name, reached, err)
		}
	}
}
