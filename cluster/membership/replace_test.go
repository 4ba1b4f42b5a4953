package membership

import (
	"errors"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/cluster/raftstate/raftstatetest"
)

func TestPlanMove(t *testing.T) {
	change := func(changes ...func(*raftstate.Assignment)) raftstate.Assignment {
		return raftstatetest.Guest(func(a *raftstate.Assignment) {
			for _, c := range changes {
				c(a)
			}
		})
	}
	stopped := func(a *raftstate.Assignment) { raftstatetest.Solo(a); a.Mode = raftstate.Stopped }
	for _, c := range []struct {
		name       string
		guest      raftstate.Assignment
		old, by    string
		silent     bool
		hosts      string
		done, over bool
		wantText   string
	}{
		{name: "its replica is there", guest: raftstatetest.Guest(raftstatetest.Protected), old: "b", by: "c", hosts: "a,c", done: true, wantText: "gets a replica on c"},
		{name: "it runs there", guest: raftstatetest.Guest(raftstatetest.Protected), old: "a", by: "c", hosts: "c,b", done: true, over: true, wantText: "switched over to b"},
		{name: "the other host is the new one", guest: raftstatetest.Guest(raftstatetest.Protected), old: "a", by: "b", hosts: "b", done: true, over: true, wantText: "is unprotected"},
		{name: "a spare host", guest: change(raftstatetest.Protected, func(a *raftstate.Assignment) { a.Spec.Hosts = []string{"d", "a", "b"} }), old: "d", by: "c", hosts: "c,a,b", done: true, wantText: "instead of d"},
		{name: "it runs there alone", guest: raftstatetest.Guest(raftstatetest.Solo), old: "a", by: "c", hosts: "a,b,c", wantText: "run this command again"},
		{name: "it runs elsewhere alone", guest: raftstatetest.Guest(raftstatetest.Solo), old: "b", by: "c", hosts: "a,c", done: true, wantText: "gets a replica"},
		{name: "stopped there", guest: raftstatetest.Guest(stopped), old: "a", by: "c", hosts: "a,b,c", wantText: "guest start g"},
		{name: "stopped there, and the host is lost", guest: raftstatetest.Guest(stopped), old: "a", by: "c", silent: true, hosts: "a,b", wantText: "--accept-loss"},
		{name: "it died there alone", guest: change(raftstatetest.Solo, func(a *raftstate.Assignment) { a.Gone = []raftstate.ProcessID{raftstatetest.A1} }), old: "a", by: "c", silent: true, hosts: "a,b", wantText: "--host-off a"},
	} {
		m := planMove(c.guest, c.old, c.by, !c.silent)
		if got := strings.Join(m.Hosts, ","); got != c.hosts || m.Done != c.done || m.switchover != c.over || !strings.Contains(m.Step+m.Problem, c.wantText) || m.Done == (m.Problem != "") {
			t.Errorf("%s: %+v", c.name, m)
		}
	}
}

// Guests give up their copies one after the other, each once the one before has its new one.
func TestOneCopyAtATime(t *testing.T) {
	for name, c := range map[string]struct {
		moves  string // guests; in capitals: those that give up a copy
		fails  string // whose move does
		stays  string // who gets no new copy
		did    string // a question mark is a wait for the new copy
		undone string
	}{
		"all is well":                    {"aBCdE", "", "", "a B B? C d C? E", ""},
		"one can't be synced":            {"aBCdE", "", "B", "a B B? d", "CE"},
		"one keeps its copy":             {"ABC", "A", "", "A B B? C", "A"},
		"the last one is not waited for": {"A", "", "A", "A", ""},
	} {
		var moves []Move
		for _, g := range c.moves {
			moves = append(moves, Move{Guest: string(g), Done: true, unprotects: g < 'a'})
		}
		var did []string
		waits := runSequentially(moves, func(m Move) error {
			did = append(did, m.Guest)
			if m.Guest == c.fails {
				return errors.New("no")
			}
			return nil
		}, func(guest string) string {
			did = append(did, guest+"?")
			if guest == c.stays {
				return "no room"
			}
			return ""
		})
		undone := ""
		for _, m := range moves {
			if !m.Done {
				undone += m.Guest
			}
			if m.Done != (m.Problem == "") {
				t.Errorf("%s: %+v", name, m)
			}
		}
		if got := strings.Join(did, " "); got != c.did || undone != c.undone || waits != len(undone) {
			t.Errorf("%s: did %q, %q are left (%d)", name, got, undone, waits)
		}
	}
}

// Other hosts are refused to a guest that runs elsewhere already, while its disk on the old host still counts as the current one.
func TestAGuestHasLeftWithItsDisk(t *testing.T) {
	a := raftstatetest.Guest(raftstatetest.Protected)
	a.Primary, a.Replica = a.Replica, a.Primary
	if hasLeft(a, "a") {
		t.Errorf("it has left a: %+v", a)
	}
	if a.CurrentDisk.Host = "b"; !hasLeft(a, "a") {
		t.Errorf("it has not left a: %+v", a)
	}
}
