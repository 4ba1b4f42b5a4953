// Package eventtrace compares what the decisions are given by the product's drivers with what the simulation's models of those give them, in the
// same incidents.
package eventtrace

import (
	"fmt"
	"maps"
	"reflect"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// Log is what the cores of all processes were given, in order. Each thing stands there once per core: how often something comes again is up
// to chance.
type Log struct {
	mu     sync.Mutex
	names  map[raftstate.ProcessID]string // as a1: the first process on host a
	hosts  map[string]int
	over   map[raftstate.ProcessID]bool
	opened map[string]bool     // streams
	cores  map[string][]string // what each was given
	given  map[string]bool     // the same
	old    map[string]bool     // assignments from before the incident
}

var (
	recording atomic.Pointer[Log]
	events    atomic.Int64
)

// Record makes the cores of this binary, which Build has built, write to an empty log.
func Record() *Log {
	l := &Log{names: map[raftstate.ProcessID]string{}, hosts: map[string]int{}, over: map[raftstate.ProcessID]bool{}, opened: map[string]bool{}, cores: map[string][]string{}, given: map[string]bool{}, old: map[string]bool{}}
	recording.Store(l)
	return l
}

// Stop ends that. Events are still counted.
func Stop() { recording.Store(nil) }

// Events returns how many events all cores of this binary have been given.
func Events() int64 { return events.Load() }

// Saw is what the cores call with each event.
func Saw(self raftstate.ProcessID, event any) {
	events.Add(1)
	if l := recording.Load(); l != nil {
		l.add(self, event)
	}
}

// Begin is called where the incident begins. Of what was there before only the assignments count: they are no news to anybody any more.
func (l *Log) Begin() {
	l.mu.Lock()
	defer l.mu.Unlock()
	clear(l.given)
	for _, all := range l.cores {
		for _, what := range all {
			l.old[what] = l.old[what] || strings.HasPrefix(what, "term ")
		}
	}
	clear(l.cores)
}

// Ends records that the incident has killed a process: what is left of it in the test process may still be given
// events, which have no effect.
func (l *Log) Ends(p raftstate.ProcessID) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.over[p] = true
	maps.DeleteFunc(l.cores, func(core string, _ []string) bool { return strings.HasPrefix(core, l.names[p]+" ") })
}

func (l *Log) add(self raftstate.ProcessID, event any) {
	e := reflect.ValueOf(event)
	what := describe(e)
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.over[self] {
		return
	}
	if c := e.FieldByName("Conn"); c.IsValid() {
		stream := fmt.Sprint(self, c)
		if l.opened[stream] = l.opened[stream] || e.Type().Name() == "Opened"; !l.opened[stream] {
			return // a connection that was made in advance for a switchover, and on which no stream began
		}
	}
	if l.names[self] == "" {
		l.hosts[self.Host]++
		l.names[self] = fmt.Sprint(self.Host, l.hosts[self.Host])
	}
	name := l.names[self] + " as the replica: "
	if strings.HasSuffix(reflect.TypeOf(event).PkgPath(), "lockstep/primaryfsm") {
		name = l.names[self] + " as the primary: "
	}
	if what == "" || l.old[what] || l.given[name+what] {
		return
	}
	l.given[name+what] = true
	l.cores[name] = append(l.cores[name], what)
}

// describe names an event with what matters of it; "": it comes all the time, or from the daemon, which is no driver's.
func describe(e reflect.Value) string {
	name := e.Type().Name()
	switch name {
	case "Retry", "TermReported", "Acked", "Abandon":
		return ""
	case "Lost":
		if e.FieldByName("Alive").Bool() { // a stream that was not wanted, or was requested too early
			return ""
		}
	case "Captured", "Staged":
		if !e.FieldByName("Final").Bool() {
			return ""
		}
	case "Assigned", "Applied":
		return term(e.FieldByName("Assignment").Interface().(raftstate.Assignment))
	case "Begin":
		return "Begin " + term(e.FieldByName("Assignment").Interface().(raftstate.Assignment))
	case "Answered":
		// An answer of Raft's and the assignment that follows from it are one piece of news, and come in any order.
		switch v := e.FieldByName("Verdict").Interface().(type) {
		case raftstate.Verdict:
			if v.Applied {
				return term(v.Assignment)
			}
		case *raftstate.Verdict:
			if v != nil && v.Applied {
				return term(v.Assignment)
			}
		}
		return name
	}
	for _, f := range []string{"Resume", "Resumed", "Lacking", "Final", "Good"} {
		if v := e.FieldByName(f); v.IsValid() && v.Bool() {
			name += " " + strings.ToLower(f)
		}
	}
	return name
}

func term(a raftstate.Assignment) string { return fmt.Sprintf("term %d, %s", a.Term, a.Mode) }
