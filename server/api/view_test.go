package api

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/alarms/alarmrules"
	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/cluster/clusterview"
	"github.com/pollux-ha/pollux/cluster/health"
	"github.com/pollux-ha/pollux/cluster/health/readiness"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/peers"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/server/overview"
)

// BenchmarkPoll measures the processing of the members' answers at each poll of a cluster with 1,000 guests, half of
// which have an alarm.
func BenchmarkPoll(b *testing.B) {
	hosts := map[string]peers.HostInfo{}
	var all []raftstate.Assignment
	for i := range 1000 {
		a := raftstate.Assignment{
			Guest: fmt.Sprintf("guest%d", i), Mode: raftstate.Protected, Desired: raftstate.DesiredRunning, Term: 2, Spec: raftstate.Spec{Hosts: []string{"a", "b"}},
			Primary: raftstate.ProcessID{Host: "a", Incarnation: raftstate.Incarnation(i + 1)}, Replica: raftstate.ProcessID{Host: "b", Incarnation: raftstate.Incarnation(i + 1)},
		}
		all = append(all, a)
		for _, p := range a.ProcessIDs() {
			h := hosts[p.Host]
			h.Processes = append(h.Processes, peers.ProcessInfo{Guest: a.Guest, ProcessID: p, Status: &ipc.Status{Guest: a.Guest, ProcessID: p, Term: 2, Mode: "protected"}})
			hosts[p.Host] = h
		}
	}
	evaluate := func(a raftstate.Assignment, g clusterview.Guest) health.Health {
		f := health.Facts{Guest: a, Voters: []string{"a", "b", "w"}, Hosts: map[string]health.Host{"a": {}, "w": {}}}
		for _, p := range g.Processes {
			if p.Host == "b" && a.Primary.Incarnation%2 == 0 {
				continue // as if it were silent
			}
			h := f.Hosts[p.Host]
			h.Processes = append(h.Processes, health.Process{ProcessID: p.ProcessID, Status: p.Status})
			f.Hosts[p.Host] = h
		}
		return health.Evaluate(f)
	}
	for b.Loop() {
		reportIndex := clusterview.IndexReports(hosts)
		p := clusterview.ClusterView{Hosts: hosts, Quorum: clusterview.Quorum{Voters: 3, Tolerates: 1, Healthy: true}}
		for _, a := range all {
			g := reportIndex.Guest(a, health.Health{})
			g.Health = evaluate(a, g)
			p.Guests = append(p.Guests, g)
		}
		found := alarmrules.Find(&p)
		alarms.Sort(found)
		if len(asGuests(p.Guests)) != 1000 || len(alarmLines(found)) < 500 {
			b.Fatalf("%d alarms", len(found))
		}
		if r := p.Readiness(found); len(r.Guests) != 1000 {
			b.Fatal(r.Sentence)
		}
	}
}

// Pages share a view, which stays as it is: each of their users reads in it what he may know.
func TestPagesShareAView(t *testing.T) {
	ended := alarms.New(alarms.Alarm{Code: alarms.TokenExpired, Subject: "joe", Text: "the token of user joe expired", Remedy: "renew it"})
	text := alarmLines([]alarms.Alarm{ended})
	v := &overview.View{Alarms: []alarms.Alarm{ended}, Readiness: readiness.Cluster{Sentence: "All is well."}}
	s := &Server{guard: newGuard(nil, func(string, map[string]any) {}), latest: func(context.Context) (*overview.View, error) { return v, nil }}
	s.incidentLog = fixedIncidents{}
	s.shared.last = view{v, &console.ClusterStatus{Host: "a", Alarms: text}} // there is no daemon of which anything could be asked
	s.mux = s.handler(s.endpoints())
	for _, c := range []struct {
		role   auth.Role
		alarms int
	}{{auth.Viewer, 0}, {auth.Administrator, 1}} {
		r := httptest.NewRequest(http.MethodGet, "/", nil)
		r = r.WithContext(context.WithValue(r.Context(), callerKey{}, auth.User{Name: "jane", Role: c.role}))
		var status console.ClusterStatus
		if err := s.Ask(r, http.MethodGet, "/api/v1/status", nil, &status); err != nil || status.Host != "a" || len(status.Alarms) != c.alarms {
			t.Errorf("%s: %+v, %v", c.role, status, err)
		}
		var ready console.Readiness
		if err := s.Ask(r, http.MethodGet, "/api/v1/readiness", nil, &ready); err != nil || ready.Sentence != "All is well." {
			t.Errorf("%s: %+v, %v", c.role, ready, err)
		}
	}
	if !slices.Equal(s.shared.last.status.Alarms, text) {
		t.Errorf("the view has become %q", s.shared.last.status.Alarms)
	}
}
