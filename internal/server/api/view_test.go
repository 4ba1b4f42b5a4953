package api

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"

	"github.com/pollux-ha/pollux/cluster/access"
	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/judge/health"
	"github.com/pollux-ha/pollux/cluster/judge/readiness"
	"github.com/pollux-ha/pollux/cluster/link"
	"github.com/pollux-ha/pollux/cluster/monitor/causes"
	"github.com/pollux-ha/pollux/cluster/pact"
	"github.com/pollux-ha/pollux/cluster/peers"
	"github.com/pollux-ha/pollux/cluster/picture"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/server/overview"
)

// What is made of the members' answers at each look at a cluster with 1,000 guests, half of which have an alarm.
func BenchmarkLook(b *testing.B) {
	hosts := map[string]peers.HostInfo{}
	var all []pact.Assignment
	for i := range 1000 {
		a := pact.Assignment{
			Guest: fmt.Sprintf("guest%d", i), Mode: pact.Protected, Desired: pact.DesiredRunning, Term: 2, Spec: pact.Spec{Hosts: []string{"a", "b"}},
			Primary: pact.Party{Host: "a", Incarnation: pact.Incarnation(i + 1)}, Replica: pact.Party{Host: "b", Incarnation: pact.Incarnation(i + 1)},
		}
		all = append(all, a)
		for _, p := range a.Parties() {
			h := hosts[p.Host]
			h.Processes = append(h.Processes, peers.ProcessInfo{Guest: a.Guest, Party: p, Status: &link.Status{Guest: a.Guest, Party: p, Term: 2, Mode: "protected"}})
			hosts[p.Host] = h
		}
	}
	judge := func(a pact.Assignment, g picture.Guest) health.Health {
		f := health.Facts{Guest: a, Voters: []string{"a", "b", "w"}, Hosts: map[string]health.Host{"a": {}, "w": {}}}
		for _, p := range g.Processes {
			if p.Host == "b" && a.Primary.Incarnation%2 == 0 {
				continue // as if it were silent
			}
			h := f.Hosts[p.Host]
			h.Processes = append(h.Processes, health.Process{Party: p.Party, Status: p.Status})
			f.Hosts[p.Host] = h
		}
		return health.Judge(f)
	}
	for b.Loop() {
		told := picture.Sort(hosts)
		p := picture.Picture{Hosts: hosts, Quorum: picture.Quorum{Voters: 3, Tolerates: 1, Healthy: true}}
		for _, a := range all {
			g := told.Guest(a, health.Health{})
			g.Health = judge(a, g)
			p.Guests = append(p.Guests, g)
		}
		found := causes.Find(&p)
		alarms.Sort(found)
		if len(asGuests(p.Guests)) != 1000 || len(sentences(found)) < 500 {
			b.Fatalf("%d alarms", len(found))
		}
		if r := p.Readiness(found); len(r.Guests) != 1000 {
			b.Fatal(r.Sentence)
		}
	}
}

// Pages share a view, which stays as it is: each of their users reads in it what he may know.
func TestPagesShareAView(t *testing.T) {
	ended := alarms.New(alarms.Alarm{Code: alarms.TokenEnded, Subject: "joe", Text: "the token of user joe expired", Remedy: "renew it"})
	text := sentences([]alarms.Alarm{ended})
	v := &overview.View{Alarms: []alarms.Alarm{ended}, Readiness: readiness.Cluster{Sentence: "All is well."}}
	s := &Server{guard: newGuard(nil, func(string, map[string]any) {}), latest: func(context.Context) (*overview.View, error) { return v, nil }}
	s.incidentLog = fixedIncidents{}
	s.shared.last = view{v, &console.ClusterStatus{Host: "a", Alarms: text}} // there is no daemon of which anything could be asked
	s.mux = s.handler(s.endpoints())
	for _, c := range []struct {
		role   access.Role
		alarms int
	}{{access.Viewer, 0}, {access.Administrator, 1}} {
		r := httptest.NewRequest(http.MethodGet, "/", nil)
		r = r.WithContext(context.WithValue(r.Context(), callerKey{}, access.User{Name: "jane", Role: c.role}))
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
