package clusterview

import (
	"slices"
	"testing"

	"github.com/pollux-ha/pollux/cluster/health"
	"github.com/pollux-ha/pollux/cluster/operations/tasks"
	"github.com/pollux-ha/pollux/cluster/placement/replicamove"
)

func TestEveryTransitionIsATask(t *testing.T) {
	steady := []string{health.Stopped, health.Suspended, health.Solo, health.Protected, health.Mirrored, health.Unprotected, health.Crashed, health.Down, health.Lost, health.Unknown}
	guests := []Guest{{Move: &replicamove.Status{From: "b", To: "c", Hosts: []string{"a", "b", "c"}}}} // for maintenance
	for _, state := range health.States {
		guests = append(guests, Guest{Health: health.Health{State: state}})
	}
	for _, g := range guests {
		running := tasks.List((&ClusterView{Guests: []Guest{g}}).Activity())
		if slices.Contains(steady, g.Health.State) != (len(running) == 0) || len(running) > 0 && (!running[0].Open() || running[0].Unstoppable == "") {
			t.Errorf("state %q: %+v", g.Health.State, running)
		}
	}
}
