package api

import (
	"errors"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/guests/evacuation"
	"github.com/pollux-ha/pollux/cluster/judge/health"
	"github.com/pollux-ha/pollux/cluster/operators"
	"github.com/pollux-ha/pollux/cluster/pact"
	"github.com/pollux-ha/pollux/internal/base/refusal"
)

func TestGoals(t *testing.T) {
	guest := func(mode pact.Mode, desired pact.Desired, term, tenure pact.Term) pact.Assignment {
		return pact.Assignment{Mode: mode, Desired: desired, Term: term, Tenure: tenure}
	}
	const on, off = pact.DesiredRunning, pact.DesiredStopped
	before := guest(pact.Protected, on, 2, 1)
	mirrored := guest(pact.Protected, on, 3, 1)
	mirrored.Mirrored, mirrored.ModeChanges = true, 1
	for name, c := range map[string]struct {
		goal    goal
		now     pact.Assignment
		elapsed time.Duration
		reached bool
		err     error
	}{
		"starting":                               {goalRunning, guest(pact.Stopped, on, 2, 1), time.Hour, false, nil},
		"the dead primary has not been replaced": {goalRunning, before, 0, false, nil},
		"started":                                {goalRunning, guest(pact.Solo, on, 3, 3), 0, true, nil},
		"started and stopped between polls":      {goalRunning, guest(pact.Stopped, off, 4, 3), 0, true, nil},
		"start taken back":                       {goalRunning, guest(pact.Stopped, off, 2, 1), 0, false, operators.ErrSuperseded},
		"takeover while stopping":                {goalStopped, guest(pact.Solo, off, 3, 3), 0, false, nil},
		"stop taken back":                        {goalStopped, before, 0, false, operators.ErrSuperseded},
		"switchover lost":                        {goalSwitched, before, time.Hour, false, refusal.ErrTimeout},
		"replica lost during a switchover":       {goalSwitched, guest(pact.Protected, on, 4, 1), 0, false, evacuation.ErrReplicaLost},
		"mode change during a switchover":        {goalSwitched, mirrored, 0, false, nil},
		"mode change during a renewal":           {goalRenewed, mirrored, 0, false, nil},
		"only mirrored":                          {goalProtected, mirrored, 0, false, nil},
		"renewed, but without its memory":        {goalRenewed, pact.Assignment{Mode: pact.Protected, Mirrored: true, Desired: on, Term: 4}, 0, false, nil},
		"suspending":                             {goalSuspended, before, 0, false, nil},
		"suspend lost":                           {goalSuspended, before, time.Hour, false, refusal.ErrTimeout},
		"protected":                              {goalProtected, before, 0, true, nil},
		"still the old replica":                  {goalRenewed, before, 0, false, nil},
		"renewed":                                {goalRenewed, guest(pact.Protected, on, 4, 1), 0, true, nil},
	} {
		if reached, err := c.goal.reached(before, c.now, c.elapsed, func() string { return health.Down }); reached != c.reached || !errors.Is(err, c.err) {
			t.Errorf("%s: %v, %v", name, reached, err)
		}
	}
}
