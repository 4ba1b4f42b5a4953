package main

import (
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/console"
)

func TestMaintenanceWarnsOfMovingReplicas(t *testing.T) {
	for _, moves := range []bool{true, false} {
		var out strings.Builder
		showMaintenance(&out, &console.HostMaintenance{Host: "b", Guests: []console.GuestFate{{Guest: "ehr", ReplicaMoves: moves, Alone: !moves}}}, mutationFlags{})
		if said := out.String(); strings.Contains(said, "can be powered off") == moves || !strings.Contains(said, "Unprotected") {
			t.Error(said)
		}
	}
}
