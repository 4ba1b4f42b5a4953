package availability

import (
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/health"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

func TestTimeWithOneCopy(t *testing.T) {
	a := raftstate.Assignment{Spec: raftstate.Spec{Hosts: []string{"a", "b"}}}
	var stretches []Stretch
	at := time.Unix(0, 0)
	for i, c := range []struct {
		code, replica string
		maintained    bool
	}{
		{health.HostSilent, "", true},
		{health.HostSilent, "", false},
		{health.NoCopy, "", true}, // it is on, and out of space
		{OnlyMirrored, "b", true},
	} {
		var s Stretch
		l := Observation{State: Unprotected, Code: c.code, Host: "b", Primary: "a"}.WithMaintenance(a, func(string) bool { return c.maintained })
		s.From, s.To, s.State, s.Code, s.Replica = at, at.Add(time.Second<<i), l.State, l.Code, c.replica
		stretches, at = append(stretches, s), s.To
	}
	if c := sum("g", "1970-01", stretches); c.OneCopyPlannedSeconds != 1 || c.OneCopyUnplannedSeconds != 6 || c.UnprotectedSeconds != 15 {
		t.Errorf("%+v", c)
	}
}
