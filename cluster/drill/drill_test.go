package drill

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/cluster/raftstate/docstore"
)

var spec = raftstate.Spec{MemoryBytes: 4 << 30, Nets: make([]raftstate.NetSpec, 2)}

func TestARequestIsCompleted(t *testing.T) {
	for address, from := range map[string]string{"10.0.0.5/24": "10.0.0.1/24", "10.0.0.1/24": "10.0.0.2/24", "192.168.7.6/30": "192.168.7.5/30", "10.0.1.0/23": "10.0.0.1/23"} {
		s, err := Request{Address: address, Probes: []string{"tcp:5432", "http://ehr/health?deep", "http://ehr:8080", "command:ehr-sql"}}.For(spec)
		if err != nil || s.From.String() != from {
			t.Fatalf("%s: probes come from %v, %v", address, s.From, err)
		}
		if p := s.Probes; p[0].Port != 5432 || p[0].URL != nil || p[1].Port != 80 || p[1].URL.RequestURI() != "/health?deep" || p[2].Port != 8080 || p[3].Command != "ehr-sql" {
			t.Errorf("%+v", p)
		}
		if s.RoomBytes != 1<<30 || s.MemoryBytes != 6<<30 {
			t.Errorf("space for %d bytes, and %d in all", s.RoomBytes, s.MemoryBytes)
		}
	}
}

func TestAComparisonTakesMemory(t *testing.T) {
	s, err := Request{Address: "10.0.0.5/24", Probes: []string{"tcp:1"}, CompareSeconds: 299}.For(spec)
	if err != nil || s.MemoryBytes != 6<<30+128<<20 {
		t.Errorf("%d bytes, %v", s.MemoryBytes, err)
	}
}

func TestBadRequests(t *testing.T) {
	address := func(a string) func(*Request) { return func(r *Request) { r.Address = a } }
	from := func(a string) func(*Request) { return func(r *Request) { r.From = a } }
	probe := func(p string) func(*Request) { return func(r *Request) { r.Probes = []string{p} } }
	for want, changes := range map[string][]func(*Request){
		"like 10.0.0.5/24":           {address(""), address("10.0.0.5"), address("10.0.0.5/32"), address("10.0.0.0/24"), address("10.0.0.255/24"), address("127.0.0.1/8"), address("224.0.0.5/24"), address("fd00::5/24")},
		"can't come from":            {from("10.0.0.5"), from("10.0.1.1"), from("10.0.0.255"), from("gateway")},
		"from 1 to 65535":            {probe("tcp:0"), probe("tcp:65536"), probe("tcp:10.0.0.9:80"), probe("http://ehr:0/")},
		"must be a command":          {probe("https://ehr/"), probe("http://ada:secret@ehr/")},
		"a probe's name":             {probe("command:/bin/sh"), probe("command:a;b"), probe("command:")},
		"write it":                   {probe("5432"), probe(""), probe("http:80")},
		"has unprintable characters": {probe("http://ehr/\x1b[2J"), probe("http://ehr/" + strings.Repeat("a", 200))},
		"specify 1 to 8 probes":      {func(r *Request) { r.Probes = nil }, func(r *Request) { r.Probes = make([]string, 9) }},
		"the guest has NICs 0 to":    {func(r *Request) { r.Card = 2 }, func(r *Request) { r.Card = -1 }},
		"to 6 hours":                 {func(r *Request) { r.TimeoutSeconds = -1 }, func(r *Request) { r.TimeoutSeconds = 1 << 62 }},
		"shorten the comparison":     {func(r *Request) { r.CompareSeconds = -1 }, func(r *Request) { r.CompareSeconds = 300 }, func(r *Request) { r.CompareSeconds, r.TimeoutSeconds = 1<<62, 60 }},
		"1 MiB and 1 TiB":            {func(r *Request) { r.RoomBytes = 256 }, func(r *Request) { r.RoomBytes = 1 << 62 }},
	} {
		for _, change := range changes {
			r := Request{Address: "10.0.0.5/24", Probes: []string{"tcp:1"}}
			change(&r)
			if _, err := r.For(spec); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%+v: %v", r, err)
			}
		}
	}
}

func document(t *testing.T, v any) docstore.Document {
	b, err := json.Marshal(v)
	if err != nil {
		t.Fatal(err)
	}
	return docstore.Document{Version: 1, Body: b}
}

// The plan is for 03:00 of each day, from noon of the day before.
func TestStatus(t *testing.T) {
	at := func(d time.Duration) time.Time { return time.Date(2026, 12, 20, 3, 0, 0, 0, time.UTC).Add(d) }
	const day, year = 24 * time.Hour, 365 * 24 * time.Hour
	ran := func(r Record, began time.Duration, s State) Record {
		return r.With(Result{Host: "b", Began: at(began), State: s}, at(began+time.Minute))
	}
	none := Record{Created: 5}
	for name, c := range map[string]struct {
		record       Record
		now          time.Duration
		change       func(*raftstate.Assignment)
		due, overdue bool
		last         State
	}{
		"before its time":                       {record: none, now: -time.Minute},
		"at its time":                           {record: none, due: true},
		"it waits for an hour":                  {record: none, now: time.Hour, due: true},
		"it never began":                        {record: none, now: 66 * time.Minute, due: true, overdue: true},
		"the guest was stopped":                 {record: none, now: day, change: func(a *raftstate.Assignment) { a.Desired = raftstate.DesiredStopped }, due: true},
		"under way":                             {record: ran(none, 0, Probing), now: time.Minute, last: Probing},
		"its host is silent":                    {record: ran(none, 0, Probing), now: 7 * time.Minute, last: Aborted},
		"its host has lost the replica":         {record: ran(none, 0, Copying), now: time.Minute, change: func(a *raftstate.Assignment) { a.Replica = raftstate.ProcessID{} }, last: Aborted},
		"passed":                                {record: ran(none, 0, Passed), now: day - time.Minute, last: Passed},
		"passed yesterday":                      {record: ran(none, 0, Passed), now: day, due: true, last: Passed},
		"failed":                                {record: ran(none, 0, Failed), now: 2 * time.Minute, overdue: true, last: Failed},
		"broken off":                            {record: ran(none, 0, Aborted), now: 2 * time.Minute, overdue: true, last: Aborted},
		"failed, and is being retried":          {record: ran(ran(none, 0, Failed), 5*time.Minute, Probing), now: 6 * time.Minute, overdue: true, last: Probing},
		"failed, and then passed":               {record: ran(ran(none, 0, Failed), time.Hour, Passed), now: 5 * time.Hour, last: Passed},
		"a manual drill has failed in between":  {record: ran(ran(none, 0, Passed), time.Hour, Failed), now: 5 * time.Hour, last: Failed},
		"missed for days, and made up for":      {record: ran(none, 9*day+time.Hour, Passed), now: 9*day + 2*time.Hour, last: Passed},
		"passed by a clock that was years fast": {record: ran(none, 3*year, Passed), now: 2 * time.Hour, due: true, overdue: true, last: Passed},
	} {
		a := raftstate.Assignment{Created: 5, Desired: raftstate.DesiredRunning, Primary: raftstate.ProcessID{Host: "a"}, Replica: raftstate.ProcessID{Host: "b"}}
		if c.change != nil {
			c.change(&a)
		}
		record, plan := document(t, c.record), document(t, Plan{Created: 5, Schedule: "daily 03:00", Since: at(-15 * time.Hour)})
		s := Of(&a, record, plan, at(c.now))
		var last State
		if s.Last != nil {
			last = s.Last.State
		}
		if s.Due(at(c.now)) != c.due || s.Overdue.IsZero() == c.overdue || last != c.last {
			t.Errorf("%s: next %v, overdue since %v, the last one %q", name, s.Next, s.Overdue, last)
		}
		if a.Created++; Of(&a, record, plan, at(c.now)) != nil {
			t.Errorf("%s: a later guest of that name inherits it", name)
		}
	}
}

func TestRetryAfterAChangeOfPrimary(t *testing.T) {
	due := time.Date(2027, 1, 9, 2, 0, 0, 0, time.UTC)
	const tomorrow = 24 * time.Hour
	for name, c := range map[string]struct {
		last    Result
		next    time.Duration
		attempt int
		overdue bool
	}{
		"aborted":           {Result{State: Aborted, Attempt: 1, PrimaryTerm: 1}, 3 * time.Second, 2, false},
		"aborted again":     {Result{State: Aborted, Attempt: 2, PrimaryTerm: 1}, 61 * time.Second, 3, false},
		"the retry runs":    {Result{State: Probing, Attempt: 2, PrimaryTerm: 2}, tomorrow, 1, false},
		"no attempt left":   {Result{State: Aborted, Attempt: 5, PrimaryTerm: 1}, tomorrow, 1, true},
		"same primary":      {Result{State: Aborted, Attempt: 1, PrimaryTerm: 2}, tomorrow, 1, true},
		"manual or stopped": {Result{State: Aborted, PrimaryTerm: 1}, tomorrow, 1, true},
		"failed":            {Result{State: Failed, Attempt: 1, PrimaryTerm: 1}, tomorrow, 1, true},
	} {
		c.last.Began = due
		s := Status{Record: Record{Last: &c.last, Ended: due.Add(time.Second)}}
		s.applyPlan(Plan{Schedule: "daily 02:00", Since: due.Add(-time.Hour)}, &raftstate.Assignment{PrimaryTerm: 2, Desired: raftstate.DesiredRunning}, due.Add(2*time.Second))
		if s.Next.Sub(due) != c.next || s.NextAttempt() != c.attempt || s.Overdue.IsZero() == c.overdue {
			t.Errorf("%s: attempt %d at %v, overdue since %v", name, s.NextAttempt(), s.Next, s.Overdue)
		}
	}
}
