package console

import (
	"testing"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

func TestNamesOfTrials(t *testing.T) {
	if a, b := NewTrialName(), NewTrialName(); a == b || !raftstate.IsTrialName(a) || !raftstate.IsTrialName(b) {
		t.Errorf("%q and %q", a, b)
	}
}
