package picture

import (
	"slices"
	"testing"

	"github.com/pollux-ha/pollux/cluster/judge/activity"
	"github.com/pollux-ha/pollux/cluster/judge/health"
	"github.com/pollux-ha/pollux/cluster/judge/move"
)

func TestEveryTransitionIsATask(t *testing.T) {
	steady := []string{health.Stopped, health.Suspended, health.Solo, health.Protected, health.Mirrored, health.Unprotected, health.Crashed, health.Down, health.Lost, health.Unknown}
	guests := []Guest{{Move: &move.Status{From: "b", To: "c", Hosts: []string{"a", "b", "c"}}}} // for maintenance
	for _, state := range health.States {
		guests = append(guests, Guest{Health: health.Health{State: state}})
	}
	for _, g := range guests {
		tasks := activity.List((&Picture{Guests: []Guest{g}}).Activity())
		if slices.Contains(steady, g.Health.State) != (len(tasks) == 0) || len(tasks) > 0 && (!tasks[0].Open() || tasks[0].Unstoppable == "") {
			t.Errorf("state %q: %+v", g.Health.State, tasks)
		}
	}
}
