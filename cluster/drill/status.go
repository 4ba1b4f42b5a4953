package drill

import (
	"cmp"
	"fmt"
	"time"

	"github.com/pollux-ha/pollux/cluster/backup/backupplan"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/cluster/raftstate/docstore"
	"github.com/pollux-ha/pollux/internal/schedule"
)

// The kinds of the documents, each under a guest's name. Hosts post a Record, and operators a Plan.
const (
	RecordKind = "drill"
	PlanKind   = "drill-plan"
)

const (
	// silence is how long after a drill's time its host may take to tell of its end.
	silence = time.Minute
	// patience is how long a drill may wait for its turn, or for a replica, before it is overdue.
	patience = time.Hour
)

// Record is what has come of a guest's drills.
type Record struct {
	Created uint64    `json:"created,omitempty"` // of the guest: a later one of its name has had no drills
	Last    *Result   `json:"last,omitempty"`
	Ended   time.Time `json:"ended,omitzero"`  // when the last one did that is over
	Passed  time.Time `json:"passed,omitzero"` // when the last one did that has
	// AnswerSeconds is how long the application took to answer then.
	AnswerSeconds float64 `json:"answer_seconds,omitempty"`
}

// With is the record after a drill has come so far.
func (r Record) With(last Result, now time.Time) Record {
	if r.Last = &last; last.Over() {
		r.Ended = now
	}
	if last.State == Passed {
		r.Passed, r.AnswerSeconds = now, last.Answered()
	}
	return r
}

// Plan has a guest drilled by a schedule.
type Plan struct {
	Created  uint64    `json:"created,omitempty"` // as in Record
	Schedule string    `json:"schedule"`          // see schedule.Forms
	Zone     string    `json:"zone,omitempty"`    // of its times; empty: UTC
	Since    time.Time `json:"since"`
	Request  Request   `json:"request"`
}

// Words say when the plan has drills run, for people. A nil plan has none.
func (p *Plan) Words() string {
	if p == nil {
		return "no scheduled drills"
	}
	return fmt.Sprintf("drills %s (%s)", p.Schedule, cmp.Or(p.Zone, "UTC"))
}

// Status is all that is known of a guest's drills.
type Status struct {
	Record
	Plan *Plan `json:"plan,omitempty"`
	// Next is when the plan has the next one begin. It is in the past while that one waits.
	Next time.Time `json:"next,omitzero"`
	// Overdue is the time of the plan since which no drill has passed, once it is too late for that; zero: none is.
	Overdue time.Time `json:"overdue,omitzero"`

	aborted int // attempts before the one at Next
}

// RecordOf reads a guest's record.
func RecordOf(a *raftstate.Assignment, d docstore.Document) Record {
	if r, err := docstore.Read[Record](d); err == nil && r.Created == a.Created {
		return r
	}
	return Record{Created: a.Created}
}

// Of is a guest's status by its documents; nil: it has had no drill, and none is planned.
func Of(a *raftstate.Assignment, record, plan docstore.Document, now time.Time) *Status {
	if record.Version == 0 && plan.Version == 0 {
		return nil
	}
	s := &Status{Record: RecordOf(a, record)}
	if l := s.Last; l != nil && !l.Over() && (now.Sub(l.Began) > l.Request.Timeout()+silence || l.Host != a.Replica.Host && l.Host != a.Primary.Host) {
		l.State, l.Reason = BrokenOff, "that host lost its replica, or did not report the drill's result"
	}
	if p, err := docstore.Read[Plan](plan); err == nil && p.Created == a.Created {
		s.follow(p, a, now)
	}
	if s.Last == nil && s.Plan == nil {
		return nil
	}
	return s
}

// follow adds what a plan means now. A guest that is not wanted to run misses no drill.
func (s *Status) follow(p Plan, a *raftstate.Assignment, now time.Time) {
	times, err := schedule.Parse(p.Schedule, p.Zone)
	if err != nil {
		return
	}
	s.Plan = &p
	begun := p.Since
	if s.Last != nil {
		begun = later(begun, s.Last.Began, now)
	}
	if s.Next = times.Next(begun); schedule.Ahead(begun, now) {
		s.Next = now
	}
	// A change of primary says nothing about the guest: retry, and raise no alarm yet.
	l, pauses := s.Last, backupplan.RetryPauses
	retry := l != nil && l.State == BrokenOff && l.Attempt > 0 && l.Attempt <= len(pauses) && a.PrimaryTerm > l.PrimaryTerm && !l.Began.Before(p.Since)
	if retry && now.Before(s.Next) {
		if at := later(l.Began, s.Ended, now).Add(pauses[l.Attempt-1]); at.Before(s.Next) {
			s.Next, s.aborted = at, l.Attempt
		}
	}
	retrying := retry || s.Running() != nil && l.Attempt > 1
	owed := times.Next(later(p.Since, s.Passed, now))
	if a.Desired == raftstate.DesiredRunning && (now.Sub(owed) > p.Request.Timeout()+patience || !retrying && s.Ended.After(owed) && !schedule.Ahead(s.Ended, now)) {
		s.Overdue = owed
	}
}

// later is the later one of two moments of the past. One that a wrong clock has put into the future counts as the earlier one.
func later(a, b, now time.Time) time.Time {
	if !b.IsZero() && !schedule.Ahead(b, now) && (b.After(a) || schedule.Ahead(a, now)) {
		return b
	}
	return a
}

// Due says that the plan wants a drill to begin.
func (s *Status) Due(now time.Time) bool { return s != nil && s.Plan != nil && !now.Before(s.Next) }

// NextAttempt is the Attempt of the drill at Next.
func (s *Status) NextAttempt() int { return s.aborted + 1 }

// Running is the drill that is under way; nil: none.
func (s *Status) Running() *Result {
	if s == nil || s.Last == nil || s.Last.Over() {
		return nil
	}
	return s.Last
}

// Usual is what the guest's drills do: its plan's, or else the last one. The zero value: there is neither.
func (s *Status) Usual() Request {
	switch {
	case s == nil:
	case s.Plan != nil:
		return s.Plan.Request
	case s.Last != nil:
		return s.Last.Request
	}
	return Request{}
}
