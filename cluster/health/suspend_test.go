package health

import (
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

func TestASuspendedGuest(t *testing.T) {
	type changes = []func(*Facts)
	works := func(p raftstate.ProcessID, m ipc.Memory) func(*Facts) {
		return hostReports(p.Host, Process{ProcessID: p, Status: &ipc.Status{Memory: &m}})
	}
	wanted := assigned(func(a *raftstate.Assignment) { a.Desired = raftstate.DesiredRunning })
	both, onlyB := raftstate.Suspension{Hosts: []string{"b", "a"}}, raftstate.Suspension{Hosts: []string{"b"}, Writing: []raftstate.ProcessID{onA}}
	for _, c := range []struct {
		s             raftstate.Suspension
		changes       changes
		state, detail string
	}{
		{both, nil, Suspended, "its memory is saved on a and b"},
		{both, changes{silence("a", "b")}, Suspended, "its memory is saved on a and b"},
		{onlyB, changes{works(onA, ipc.Memory{Bytes: 1, Of: 4})}, Suspending, "its memory is saved on b; a has saved 25 % of its memory"},
		{onlyB, changes{works(onA, ipc.Memory{NoRoom: true})}, Suspending, "a has no disk space to save"},
		{onlyB, changes{silence("a")}, Suspended, "a is not responding, and may not have saved its memory"},
		{raftstate.Suspension{Writing: []raftstate.ProcessID{onA}}, changes{silence("a")}, Suspending, "a is not responding"},
		{raftstate.Suspension{Lost: []raftstate.LostImage{{Host: "a", Reason: "cut off"}}}, nil, Stopped, "its memory is lost: its next start is a boot; a: cut off"},
		{both, changes{wanted, silence("a"), works(onB, ipc.Memory{Bytes: 1, Of: 2})}, Starting, "b has read 50 % of it"},
		{both, changes{wanted, silence("a"), notes("b", "no bridge")}, Starting, "b: no bridge"},
		{raftstate.Suspension{Hosts: []string{"a"}}, changes{wanted, silence("a")}, Down, "no host with its saved memory is responding (a)"},
	} {
		c.s.Term = 5
		f := facts(append(changes{assigned(stopped), assigned(unwanted), hostReports("a"), hostReports("b"), assigned(func(a *raftstate.Assignment) { a.Suspended = c.s })}, c.changes...)...)
		h := Evaluate(f)
		if h.State != c.state || !strings.Contains(h.Detail, c.detail) {
			t.Errorf("%+v: %s (%s), want %s (%s)", c.s, h.State, h.Detail, c.state, c.detail)
		}
		if alarm := h.Alarm(f.Guest); IsInactive(h.State) != (alarm == "") || strings.Contains(alarm, "accept-loss") {
			t.Errorf("%+v is %s, and the alarm is %q", c.s, h.State, alarm)
		}
	}
}
