package guests

import (
	"testing"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

func TestCopyOnAfterCleanStop(t *testing.T) {
	for _, c := range []struct {
		synced             bool
		wanted, down, want string
	}{
		{true, "", "", "a"},
		{true, "", "a", "b"},
		{true, "b", "", "b"},
		{false, "", "a", "a"},
		{false, "b", "", ""},
	} {
		a := raftstate.Assignment{Mode: raftstate.Stopped, Desired: raftstate.DesiredStopped, Term: 3, CurrentDisk: raftstate.DiskCopy{Host: "a", Term: 1}}
		a.CleanStop = raftstate.CleanStop{Term: 3, Replica: raftstate.ProcessID{Host: "b"}, Synced: c.synced}
		if got, err := sourceHost(a, c.wanted, func(host string) bool { return host != c.down }); got != c.want {
			t.Errorf("%+v: %q, %v", c, got, err)
		}
	}
}
