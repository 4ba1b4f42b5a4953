package tasks

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/audit/eventtext"
	"github.com/pollux-ha/pollux/cluster/hostinfo"
)

// maxReportLag is how much older than the records a member's report may be.
const maxReportLag = 10 * time.Second

// Facts are the inputs of List.
type Facts struct {
	Now     time.Time
	Records []Record          // oldest first
	Members map[string]Member // those that respond
	Guests  map[string]string // each guest's detail, as `status` shows it
	// Work is what `status` shows in progress. It adds progress to the task with its Lane and subject, or is listed by
	// itself. Its ID only has to differ from that of earlier such work.
	Work []Task
}

// Member is one member's report.
type Member struct {
	Tasks []hostinfo.Task
	At    time.Time // by its own clock
}

// entry is a task that is being assembled.
type entry struct {
	Record
	reported bool           // its runner has reported it or its end, which overrides the operation's outcome
	request  *hostinfo.Task // nil if its member does not report the request
}

// isBackground reports whether a lane's work only starts when its request has been answered.
func isBackground(lane Lane) bool {
	return slices.Contains([]Lane{Disks, Backup, Drill, Export, Dump, Import, SiteFailover, SiteTest}, lane)
}

// list holds the tasks that are being assembled.
type list struct {
	*Facts
	all  []*entry
	byID map[string]*entry
}

// List returns all tasks: the running ones, the planned ones, and then the others, each group newest first.
func List(f *Facts) []Task {
	l := &list{Facts: f, byID: map[string]*entry{}}
	for _, r := range f.Records {
		if r.kind != audit.TaskEnd {
			l.addOperation(r)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(f.Members)) {
		for _, t := range f.Members[name].Tasks {
			l.addReport(name, t)
		}
	}
	for _, r := range f.Records {
		if r.kind == audit.TaskEnd {
			l.addEnd(r)
		}
	}
	l.addWork(l.settle())
	tasks := make([]Task, len(l.all))
	for i, e := range l.all {
		tasks[len(tasks)-1-i] = e.Task
	}
	rank := map[State]int{Running: -2, Planned: -1}
	slices.SortStableFunc(tasks, func(a, b Task) int {
		return cmp.Or(rank[a.State]-rank[b.State], cmp.Or(b.Began, b.Ended).Compare(cmp.Or(a.Began, a.Ended)))
	})
	return tasks
}

// entry returns the task with a record's ID, and adds it if it is new.
func (l *list) entry(r Record) *entry {
	e := l.byID[r.Task.ID]
	if e == nil {
		e = &entry{Record: r}
		l.all, l.byID[r.Task.ID] = append(l.all, e), e
	}
	return e
}

// addOperation merges a record of an operation. The first record of the member that accepted the request defines the
// task.
func (l *list) addOperation(r Record) {
	e := l.entry(r)
	if e.forwarded && !r.forwarded {
		e.Record = r
	}
	if t := &e.Task; t.State == "" {
		t.State, t.Detail, t.Ended = r.Task.State, r.Task.Detail, r.Task.Ended
	}
}

// addReport merges a member's live report.
func (l *list) addReport(member string, t hostinfo.Task) {
	r := Record{stopOperation: t.StopOrder, Task: Task{
		ID: t.ID, Order: t.Order, What: t.What, Text: eventtext.Task(t.What, t.Guest, t.Name), Guest: t.Guest, Host: member,
		Began: t.Began, Ended: t.Ended, State: State(t.Outcome), Detail: t.Detail,
	}}
	switch e, lane := l.byID[t.ID], Lane(t.Lane); {
	case t.Outcome != "":
		l.addEnd(r)
	case t.Lane != "":
		e = l.entry(r)
		if e.reported, e.Task.Member = true, cmp.Or(e.Task.Member, member); lane == Maintenance {
			e.Task.Host = t.Name
		} else if isBackground(lane) {
			e.Task.Host, e.Task.Guest = member, t.Guest
		} else if lane == Move && (t.Cancellable || t.Committed != "") {
			e.Task.Runner = member
		}
		l.progress(&e.Task, lane, t)
	case e != nil:
		e.request = &t
	}
}

func (l *list) progress(t *Task, lane Lane, r hostinfo.Task) {
	t.run(lane, r.Committed)
	if t.Detail, t.Percent = r.Detail, Percent(r.Done, r.Of); r.Detail == "" && r.Of > 0 {
		t.Detail = fmt.Sprintf("%d of %d guests are done", r.Done, r.Of)
	} else if lane == Power || lane == Move && t.Runner == "" || lane == Copy {
		t.Detail = l.Guests[t.Guest]
	}
}

// addEnd merges the outcome of a task.
func (l *list) addEnd(r Record) {
	e := l.entry(r)
	t := &e.Task
	e.reported, t.State, t.Detail, t.Ended = true, r.Task.State, r.Task.Detail, r.Task.Ended
	t.Percent, t.Stop, t.Unstoppable = nil, nil, ""
	if stop := l.byID[r.stopOperation]; stop != nil && t.State == Stopped {
		t.Detail = "by " + stop.Task.By
	}
}

// settle decides the state of operations that no runner reports. It returns the tasks that Work may belong to.
func (l *list) settle() map[key]*Task {
	open, running := map[key]*Task{}, map[key]*Task{}
	for _, e := range l.all {
		t := &e.Task
		k := keyOf(t.Lane, t.Guest, t.Host)
		switch {
		case e.reported, t.State == Done && !isBackground(t.Lane):
			delete(open, k)
		case t.State == "":
			l.unanswered(t, e.request)
		case t.State != Refused && t.State != Failed:
			if open[k] = t; isBackground(t.Lane) {
				l.unreported(t)
			}
		}
		if t.State == Running && (e.reported || running[k] == nil) {
			running[k] = t
		}
		// Work that is cancelled through the cluster's state, like a replica move, does not learn by whom.
		if target := l.byID[e.stops]; target != nil && t.State == Done && target.Task.State != Done && !target.Task.Open() {
			target.Task.State, target.Task.Detail = Stopped, "by "+t.By
		}
	}
	maps.Copy(open, running)
	return open
}

// unanswered decides the state of an operation without an outcome, from the report of the member that accepted it.
func (l *list) unanswered(t *Task, request *hostinfo.Task) {
	switch m, answers := l.Members[t.Member]; {
	case !answers:
		t.State, t.Detail = Unknown, t.Member+" accepted the request and is not responding"
	case request == nil && m.At.After(t.Began):
		t.State, t.Detail = Unknown, t.Member+" accepted the request but is no longer working on it: its daemon may have exited"
	case isBackground(t.Lane) || t.Lane == Maintenance || t.Lane == ReplicaMove: // there is nothing to stop unless Work shows it
		t.run("", "")
	default:
		l.progress(t, t.Lane, hostinfo.Task{})
	}
}

// unreported decides the state of background work whose host reports neither it nor its end.
func (l *list) unreported(t *Task) {
	host, recent := cmp.Or(t.Host, t.Member), l.Now.Sub(t.Ended).Abs() < maxReportLag
	t.State, t.Detail, t.Ended = Unknown, host+" recorded no outcome: its daemon has restarted, or ran release 0.3.0", time.Time{}
	if _, answers := l.Members[host]; !answers {
		t.Detail = host + " is not responding"
	} else if recent {
		l.progress(t, t.Lane, hostinfo.Task{})
	}
}

// addWork merges the Work. The document store keeps the last report of a dead host, which is ignored.
func (l *list) addWork(open map[key]*Task) {
	for _, w := range l.Work {
		if _, answers := l.Members[w.Host]; !answers && w.Host != "" && w.Lane != Window {
			continue
		}
		k := keyOf(w.Lane, w.Guest, w.Host)
		t := open[k]
		if w.Lane == Move && l.runsSwitchover(w.Guest) {
			continue
		}
		if t == nil {
			sum := sha256.Sum256(fmt.Append(nil, k, w.ID))
			w.ID = hex.EncodeToString(sum[:8])
			t = &l.entry(Record{Task: w}).Task
		}
		t.Host, t.Detail, t.Percent = cmp.Or(w.Host, t.Host), w.Detail, w.Percent
		if t.run(w.Lane, w.Unstoppable); w.Lane == Window {
			t.State = Planned
		}
	}
}

// runsSwitchover reports whether a host reports a guest's switchover itself.
func (l *list) runsSwitchover(guest string) bool {
	return slices.ContainsFunc(l.all, func(e *entry) bool { return e.Task.Runner != "" && e.Task.Guest == guest && e.Task.Open() })
}

// Percent returns part as a percentage of whole, or nil if whole is unknown.
func Percent(part, whole int64) *int {
	if whole <= 0 {
		return nil
	}
	percent := int(100 * float64(min(max(part, 0), whole)) / float64(whole))
	return &percent
}
