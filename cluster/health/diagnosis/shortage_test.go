package diagnosis

import (
	"strings"
	"testing"
	"time"
)

func TestShortMemory(t *testing.T) {
	var s Shortage
	now := time.Hour
	for i, step := range []struct {
		m    Memory
		want string
	}{
		{Memory{Total: 1000, Available: 500, Kills: 3}, ""}, // of long ago
		{Memory{Total: 1000, Available: 19, Kills: 3}, "will kill processes"},
		{Memory{Total: 1000, Available: 500, Kills: 3}, ""},
		{Memory{Total: 1000, Available: 500, Kills: 5}, "OOM killer has killed processes (2)"},
		{Memory{Total: 1000, Available: 500, Kills: 5}, ""},
		{Memory{}, ""}, // nothing is known
	} {
		before := s.Killed(now, step.m) != ""
		if got := s.Update(now, step.m); (got == "") != (step.want == "") || !strings.Contains(got, step.want) {
			t.Errorf("step %d: %q, want %q", i, got, step.want)
		}
		if want := i >= 3; before != want || (s.Killed(now, step.m) != "") != want {
			t.Errorf("step %d: a process that has just ended was killed %t, want %t", i, before, want)
		}
	}
	now += 2 * oomExitTime
	if s.Killed(now, Memory{}) != "" {
		t.Error("killed, long after")
	}
}
