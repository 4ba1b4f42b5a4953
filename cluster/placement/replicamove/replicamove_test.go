package replicamove

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/cluster/raftstate/docstore"
)

var a1, b1, c1 = raftstate.ProcessID{Host: "a", Incarnation: 1}, raftstate.ProcessID{Host: "b", Incarnation: 1}, raftstate.ProcessID{Host: "c", Incarnation: 1}

// state is a move from b to c whose copy is ready.
type state struct {
	raftstate.Assignment
	Facts
	m Move
}

func ready() *state {
	s := &state{m: Move{Created: 7, From: "b", To: "c", Hosts: []string{"a", "c"}, Before: []string{"a", "b"}}}
	s.Assignment = raftstate.Assignment{Created: 7, Term: 3, Mode: raftstate.Protected, Primary: a1, Replica: b1, CurrentDisk: raftstate.DiskCopy{Host: "a"}}
	s.Spec = raftstate.Spec{Hosts: s.m.During(), Disks: []raftstate.DiskSpec{{SizeBytes: 512}}}
	s.Facts = Facts{Target: c1, Copy: &ipc.Preseed{To: c1, Ready: true}}
	return s
}

func (s *state) solo() { s.Mode, s.Replica = raftstate.Solo, raftstate.ProcessID{} }

func (s *state) maintenance() {
	s.m.Hosts, s.m.Before, s.Maintenance = s.Spec.Hosts, s.Spec.Hosts, true
}

func TestNext(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*state)
		want   Step
		why    string
	}{
		"the copy is ready":                 {func(*state) {}, Finish, ""},
		"a backup reads the old replica":    {func(s *state) { s.Busy = true }, Wait, ""},
		"maintenance does not wait for it":  {func(s *state) { s.maintenance(); s.Busy = true }, Finish, ""},
		"it is not":                         {func(s *state) { s.Copy.Ready = false }, Wait, ""},
		"it has not begun":                  {func(s *state) { s.Copy = nil }, Copy, ""},
		"it was ready in another process":   {func(s *state) { s.Target.Incarnation++ }, Copy, ""},
		"the new host is away":              {func(s *state) { s.Target = raftstate.ProcessID{} }, Wait, ""},
		"for too long":                      {func(s *state) { s.Target, s.Stuck = raftstate.ProcessID{}, "c is away" }, GiveUp, "c is away"},
		"it has no space":                   {func(s *state) { s.Full = "full" }, GiveUp, "c lacks capacity: full"},
		"the copy breaks off":               {func(s *state) { *s.Copy = ipc.Preseed{To: c1, Broke: 1, Error: "bad sector"} }, Wait, ""},
		"again and again":                   {func(s *state) { *s.Copy = ipc.Preseed{To: c1, Broke: maxInterruptions, Error: "bad sector"} }, GiveUp, "bad sector"},
		"a process does not pre-seed":       {func(s *state) { s.NoPreseed, s.Copy = true, nil }, Finish, ""},
		"the primary has ended":             {func(s *state) { s.Gone = []raftstate.ProcessID{a1} }, Wait, ""},
		"the old host has taken over":       {func(s *state) { s.solo(); s.Primary = b1 }, GiveUp, "b runs the guest"},
		"a switchover":                      {func(s *state) { s.Primary, s.Replica = b1, a1 }, GiveUp, "b runs the guest"},
		"the old replica is lost":           {func(s *state) { s.solo(); s.Copy = nil }, Finish, ""},
		"and the new host as well":          {func(s *state) { s.solo(); s.Facts = Facts{} }, Wait, ""},
		"the new one has stepped in":        {func(s *state) { s.Replica, s.Copy = c1, nil }, Finish, ""},
		"the guest is stopped":              {func(s *state) { s.Mode, s.Facts = raftstate.Stopped, Facts{} }, Finish, ""},
		"given up":                          {func(s *state) { s.m.GivenUp = "why" }, Restore, ""},
		"given up, and the guest is alone":  {func(s *state) { s.solo(); s.m.GivenUp = "why" }, Wait, ""},
		"given up, and the new host helped": {func(s *state) { s.Replica, s.m.GivenUp = c1, "why" }, Wait, ""},
		"given up and restored":             {func(s *state) { s.Spec.Hosts, s.m.GivenUp = s.m.Before, "why" }, Wait, ""},
		"for maintenance":                   {(*state).maintenance, Finish, ""},
		"another guest comes first":         {func(s *state) { s.maintenance(); s.Others = true }, Wait, ""},
		"the maintenance is over":           {func(s *state) { s.maintenance(); s.Maintenance = false }, Forget, ""},
		"its host is switched off":          {func(s *state) { s.maintenance(); s.solo() }, Forget, ""},
	} {
		s := ready()
		c.change(s)
		if step, why := Next(s.Assignment, s.m, s.Facts); step != c.want || !strings.Contains(why, c.why) {
			t.Errorf("%s: step %d, %q", name, step, why)
		}
	}
}

func TestOf(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*state)
		want   bool
	}{
		"under way":             {func(*state) {}, true},
		"of an earlier guest":   {func(s *state) { s.Created++ }, false},
		"other hosts since":     {func(s *state) { s.Spec.Hosts = s.m.Before }, false},
		"given up and restored": {func(s *state) { s.Spec.Hosts, s.m.GivenUp = s.m.Before, "why" }, true},
		"done":                  {func(s *state) { s.Spec.Hosts = s.m.Hosts }, false},
	} {
		s := ready()
		c.change(s)
		body, _ := json.Marshal(s.m)
		if _, is := Of(docstore.Document{Version: 1, Body: body}, &s.Assignment); is != c.want {
			t.Errorf("%s: %t", name, is)
		}
	}
}

func TestText(t *testing.T) {
	for want, s := range map[string]Status{
		"waiting for c":                     {},
		"25 % of the disks are copied, 3 M": {Copy: &ipc.Preseed{Round: 1, Bytes: 1 << 40, Of: 4 << 40, Sent: 3 << 20}},
		"(pass 2)":                          {Copy: &ipc.Preseed{Round: 2, Of: 1}},
		"the disks are copied":              {Copy: &ipc.Preseed{Round: 2, Of: 1, Ready: true}},
		"retrying: refused":                 {Copy: &ipc.Preseed{Error: "refused"}},
		"from b to c was abandoned: full":   {GivenUp: "full"},
	} {
		if s.From, s.To = "b", "c"; !strings.Contains(s.Text(), want) {
			t.Errorf("%q lacks %q", s.Text(), want)
		}
	}
}
