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
		if printed := out.String(); strings.Contains(printed, "can be powered off") == moves || !strings.Contains(printed, "Unprotected") {
			t.Error(printed)
		}
	}
}
