package incident

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// scene is a cluster whose members b and w record. Its guests are protected on a, unless a test changes them.
type scene struct {
	t          *testing.T
	now        time.Time
	guests     map[string]*raftstate.Assignment
	trackers   map[string]*Tracker
	records    []Record
	processIDs raftstate.Incarnation
}

func newScene(t *testing.T) *scene {
	return &scene{
		t: t, now: time.Date(2027, 1, 2, 3, 36, 0, 0, time.UTC), guests: map[string]*raftstate.Assignment{},
		trackers: map[string]*Tracker{"b": NewTracker(nil), "w": NewTracker(nil)},
	}
}

func (s *scene) wait(d time.Duration) { s.now = s.now.Add(d) }

func (s *scene) processID(host string) raftstate.ProcessID {
	s.processIDs++
	return raftstate.ProcessID{Host: host, Incarnation: s.processIDs}
}

func (s *scene) guest(name string) *raftstate.Assignment {
	if s.guests[name] == nil {
		s.guests[name] = &raftstate.Assignment{
			Guest: name, Term: 3, Mode: raftstate.Protected, Desired: raftstate.DesiredRunning, Primary: s.processID("a"), Replica: s.processID("b"),
			Spec: raftstate.Spec{Hosts: []string{"a", "b"}},
		}
	}
	return s.guests[name]
}

func (s *scene) log(e audit.Event) {
	s.t.Helper()
	e.Time, e.Hash = s.now, fmt.Sprint(len(s.records))
	r, ok := Read(e)
	if !ok {
		s.t.Fatalf("not a record: %+v", e)
	}
	s.records = append(s.records, r)
}

func (s *scene) mark(host, guest string, d Detail) {
	s.log(audit.Event{Host: host, Guest: guest, Kind: audit.Operator, Actor: "user:ada", Detail: d.Map()})
}

func (s *scene) track(f func(*Tracker) []Record) {
	for member, tracker := range s.trackers {
		for _, r := range f(tracker) {
			s.log(audit.Event{Host: member, Kind: audit.Incident, Guest: r.Guest, Term: uint64(r.Term), Detail: r.Map()})
		}
	}
}

func (s *scene) gone(host string) { s.track(func(t *Tracker) []Record { return t.Gone(host, s.now) }) }

// decide applies a command, and returns the process that was the primary.
func (s *scene) decide(guest string, c raftstate.Command) string {
	a := s.guest(guest)
	was := *a
	a.Term, a.Mode, a.Replica = a.Term+1, raftstate.Solo, raftstate.ProcessID{}
	switch c.Kind {
	case raftstate.Promote, raftstate.Surrender:
		a.Primary = was.Replica
	case raftstate.Switchover:
		a.Mode, a.Primary, a.Replica = raftstate.Protected, was.Replica, was.Primary
	case raftstate.Protect:
		a.Mode, a.Mirrored, a.Replica = raftstate.Protected, c.Mirrored, s.processID(map[string]string{"a": "b", "b": "a"}[a.Primary.Host])
	case raftstate.Start:
		if a.Primary = s.processID("a"); c.AcceptLoss != "" {
			a.Rewound = a.Term
		}
	case raftstate.Stop:
		a.Mode = raftstate.Stopped
	}
	for range 2 { // Raft applies entries again
		s.track(func(t *Tracker) []Record { return t.Decided(&c, &was, a, s.now, s.now) })
	}
	return was.Primary.String()
}

func (s *scene) failOver(guest string) string {
	return s.decide(guest, raftstate.Command{Kind: raftstate.Promote, Reason: "silence on the stream"})
}

// build expects some incidents, and the same ones when logs are read twice and in another order.
func (s *scene) build(want int) []Incident {
	s.t.Helper()
	all, mixed := Build(s.records), append(append([]Record{}, s.records...), s.records...)
	rand.New(rand.NewPCG(1, 2)).Shuffle(len(mixed), reflect.Swapper(mixed))
	if again := Build(mixed); len(all) != want || !reflect.DeepEqual(all, again) {
		s.t.Fatalf("want %d incidents, got\n%+v\nand in another order\n%+v", want, all, again)
	}
	return all
}

func (s *scene) expect(i Incident, want string) {
	s.t.Helper()
	if got := i.Summary(func(t time.Time) string { return t.Format("15:04") }); got != want {
		s.t.Errorf("got  %s\nwant %s", got, want)
	}
}
