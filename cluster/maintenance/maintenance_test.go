package maintenance

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/cluster/raftstate/docstore"
	"github.com/pollux-ha/pollux/cluster/raftstate/raftstatetest"
)

func TestEvaluate(t *testing.T) {
	for name, c := range map[string]struct {
		change        func(*raftstate.Assignment)
		host          string
		spoilt        string
		bars, closed  map[string]string
		step, problem string
		alone         bool
	}{
		"it runs there":     {change: raftstatetest.Protected, host: "a", step: "moves to b, and is unprotected while a is off", alone: true},
		"its copy is there": {change: raftstatetest.Protected, host: "b", step: "stays on a, and is unprotected while b is off", alone: true},
		"there is a third host": {
			change: func(a *raftstate.Assignment) { raftstatetest.Protected(a); a.Spec.Hosts = []string{"a", "b", "c"} }, host: "a", step: "moves to b, and gets a replica on c",
		},
		"the third host is full": {
			change: func(a *raftstate.Assignment) { raftstatetest.Protected(a); a.Spec.Hosts = []string{"a", "b", "c"} }, host: "b", bars: map[string]string{"c": "no room"},
			step: "stays on a, and is unprotected while b is off", alone: true,
		},
		"a failover would fail":                {change: raftstatetest.Protected, host: "a", spoilt: "no room", problem: "its replica on b could not take over: no room"},
		"the other host is in maintenance too": {change: raftstatetest.Protected, host: "a", closed: map[string]string{"b": "b is in maintenance"}, problem: "b is in maintenance"},
		"the other host gets no new copies":    {change: raftstatetest.Protected, host: "a", bars: map[string]string{"b": "b is quarantined"}, step: "moves to b, and is unprotected", alone: true},
		"it runs there alone":                  {change: raftstatetest.Solo, host: "a", problem: "it runs on a without a replica"},
		"it has one host":                      {change: func(a *raftstate.Assignment) { raftstatetest.Solo(a); a.Spec.Hosts = []string{"a"} }, host: "a", problem: "a is its only host"},
		"it runs elsewhere":                    {change: raftstatetest.Solo, host: "b"},
		"it is no host of its":                 {change: raftstatetest.Protected, host: "c"},
		"it is stopped":                        {change: func(a *raftstate.Assignment) { a.Desired = raftstate.DesiredStopped }, host: "a", step: "can start only once a is back"},
		"it is down":                           {change: func(*raftstate.Assignment) {}, host: "a", problem: "it is down"},
		"its replica has ended": {change: func(a *raftstate.Assignment) {
			raftstatetest.Protected(a)
			a.Gone = []raftstate.ProcessID{raftstatetest.B1}
		}, host: "a", problem: "it runs on a without a replica"},
	} {
		t.Run(name, func(t *testing.T) {
			outcomes := Evaluate(Facts{
				Host: c.host, Guests: []raftstate.Assignment{raftstatetest.Guest(c.change)},
				FailoverProblem: func(raftstate.Assignment) string { return c.spoilt },
				Ineligible:      func(_ raftstate.Assignment, host string) string { return c.bars[host] },
				Closed:          func(host string) string { return c.closed[host] },
			})
			if c.step == "" && c.problem == "" {
				if len(outcomes) != 0 {
					t.Errorf("%+v", outcomes)
				}
				return
			}
			if len(outcomes) != 1 || !strings.Contains(outcomes[0].Step, c.step) || !strings.Contains(outcomes[0].Problem, c.problem) ||
				(outcomes[0].Problem != "") != (c.problem != "") || outcomes[0].Alone != c.alone {
				t.Errorf("%+v", outcomes)
			}
		})
	}
}

func TestOf(t *testing.T) {
	if _, is := Of(docstore.Document{Kind: Kind, Name: "b"}); is {
		t.Error("a host without a document is in maintenance")
	}
	h, is := Of(docstore.Document{Kind: Kind, Name: "b", Version: 7, Body: json.RawMessage(`{"note":"new fans","later":1}`), By: "ada"})
	if text := h.Text(); !is || text != "b is in maintenance, by ada (new fans); once it is done: `pollux host maintenance off b`" {
		t.Error(text)
	}
	if _, is := Of(docstore.Document{Kind: Kind, Name: "b", Version: 7, Body: json.RawMessage(`[]`)}); !is {
		t.Error("a document of a later version does not count")
	}
}

func TestStoppedGuestNeedsAUsableSecondHost(t *testing.T) {
	a := raftstatetest.Guest(raftstatetest.Solo)
	a.Mode, a.Desired, a.CleanStop = raftstate.Stopped, raftstate.DesiredStopped, raftstate.CleanStop{Term: a.Term, Replica: raftstatetest.B1, Synced: true}
	for answers, want := range map[bool]string{true: "can start on b", false: "can start only once a is back"} {
		f := Facts{Host: "a", Responds: func(string) bool { return answers }, Closed: func(string) string { return "" }}
		if got := f.evaluate(a).Step; !strings.HasSuffix(got, want) {
			t.Errorf("b answers %v: %s", answers, got)
		}
	}
}
