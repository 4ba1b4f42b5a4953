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

// The kinds of the documents, which are named after their guest. Hosts post a Record, and operators a Plan.
const (
	RecordKind = "drill"
	PlanKind   = "drill-plan"
)

const (
	// reportGrace is how long after a drill's timeout its host may take to report the result.
	reportGrace = time.Minute
	// startGrace is how long a drill may wait for its turn, or for a replica, before it is overdue.
	startGrace = time.Hour
)

// Record holds the results of a guest's drills.
type Record struct {
	Created uint64    `json:"created,omitempty"` // of the guest, so that a later guest of the same name has no drills
	Last    *Result   `json:"last,omitempty"`
	Ended   time.Time `json:"ended,omitzero"`  // when the last finished drill ended
	Passed  time.Time `json:"passed,omitzero"` // when the last successful drill ended
	// AnswerSeconds is how long the application took to respond in that drill.
	AnswerSeconds float64 `json:"answer_seconds,omitempty"`
}

// With returns the record updated with a drill's latest state.
func (r Record) With(last Result, now time.Time) Record {
	if r.Last = &last; last.Over() {
		r.Ended = now
	}
	if last.State == Passed {
		r.Passed, r.AnswerSeconds = now, last.Answered()
	}
	return r
}

// Plan is the drill schedule of a guest.
type Plan struct {
	Created  uint64    `json:"created,omitempty"` // as in Record
	Schedule string    `json:"schedule"`          // see schedule.Forms
	Zone     string    `json:"zone,omitempty"`    // of its times; empty: UTC
	Since    time.Time `json:"since"`
	Request  Request   `json:"request"`
}

// Description describes the schedule for users. The plan may be nil.
func (p *Plan) Description() string {
	if p == nil {
		return "no scheduled drills"
	}
	return fmt.Sprintf("drills %s (%s)", p.Schedule, cmp.Or(p.Zone, "UTC"))
}

// Status is all that is known of a guest's drills.
type Status struct {
	Record
	Plan *Plan `json:"plan,omitempty"`
	// Next is when the next scheduled drill starts. It is in the past while that drill waits.
	Next time.Time `json:"next,omitzero"`
	// Overdue is the scheduled time since which no drill has passed, once it is too late for one. Otherwise it is zero.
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

// Of builds a guest's status from its documents. It returns nil if the guest has had no drill and has no plan.
func Of(a *raftstate.Assignment, record, plan docstore.Document, now time.Time) *Status {
	if record.Version == 0 && plan.Version == 0 {
		return nil
	}
	s := &Status{Record: RecordOf(a, record)}
	if l := s.Last; l != nil && !l.Over() && (now.Sub(l.Began) > l.Request.Timeout()+reportGrace || l.Host != a.Replica.Host && l.Host != a.Primary.Host) {
		l.State, l.Reason = Aborted, "that host lost its replica, or did not report the drill's result"
	}
	if p, err := docstore.Read[Plan](plan); err == nil && p.Created == a.Created {
		s.applyPlan(p, a, now)
	}
	if s.Last == nil && s.Plan == nil {
		return nil
	}
	return s
}

// applyPlan sets the fields that follow from a plan. A guest that is not meant to run misses no drill.
func (s *Status) applyPlan(p Plan, a *raftstate.Assignment, now time.Time) {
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
	// A change of primary implies nothing about the guest: retry, and raise no alarm yet.
	l, delays := s.Last, backupplan.RetryDelays
	retry := l != nil && l.State == Aborted && l.Attempt > 0 && l.Attempt <= len(delays) && a.PrimaryTerm > l.PrimaryTerm && !l.Began.Before(p.Since)
	if retry && now.Before(s.Next) {
		if at := later(l.Began, s.Ended, now).Add(delays[l.Attempt-1]); at.Before(s.Next) {
			s.Next, s.aborted = at, l.Attempt
		}
	}
	retrying := retry || s.Running() != nil && l.Attempt > 1
	dueAt := times.Next(later(p.Since, s.Passed, now))
	if a.Desired == raftstate.DesiredRunning && (now.Sub(dueAt) > p.Request.Timeout()+startGrace || !retrying && s.Ended.After(dueAt) && !schedule.Ahead(s.Ended, now)) {
		s.Overdue = dueAt
	}
}

// later returns the later of two past times. One that a wrong clock has put into the future counts as the earlier one.
func later(a, b, now time.Time) time.Time {
	if !b.IsZero() && !schedule.Ahead(b, now) && (b.After(a) || schedule.Ahead(a, now)) {
		return b
	}
	return a
}

// Due reports whether a scheduled drill must start.
func (s *Status) Due(now time.Time) bool { return s != nil && s.Plan != nil && !now.Before(s.Next) }

// NextAttempt returns the Attempt of the drill at Next.
func (s *Status) NextAttempt() int { return s.aborted + 1 }

// Running returns the drill in progress, or nil.
func (s *Status) Running() *Result {
	if s == nil || s.Last == nil || s.Last.Over() {
		return nil
	}
	return s.Last
}

// Usual returns the request of the guest's plan, or else of its last drill, or the zero value.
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
