package backupplan

import (
	"cmp"
	"time"
)

// Status is the backup status of a guest as shown to users.
type Status struct {
	Plan    *Plan    `json:"plan,omitempty"`
	Policy  string   `json:"policy,omitempty"` // that Plan comes from
	Last    *Backup  `json:"last,omitempty"`   // the last good one, planned or not
	Running *Running `json:"running,omitempty"`
	// Next is when the plan's next attempt starts. It is in the past while the attempt waits for the guest, a host or
	// another backup.
	Next time.Time `json:"next,omitzero"`
	// Wanted is true if a planned backup is due, running or about to be retried.
	Wanted bool `json:"wanted,omitempty"`
	// Waiting is why a backup that is due has not begun.
	Waiting string `json:"waiting,omitempty"`
	// Deadline is when a newer good backup must exist. Overdue is true if it has passed.
	Deadline time.Time `json:"deadline,omitzero"`
	Overdue  bool      `json:"overdue,omitempty"`
	// Failure is the plan's last attempt, unless one has succeeded since.
	Failure *Failure `json:"failure,omitempty"`
	// Undeleted is the error that prevented the deletion of the plan's old backups.
	Undeleted string `json:"undeleted,omitempty"`
	// Space is that of the target after the last attempt.
	Space *Space `json:"space,omitempty"`
	// Cost is only in the response to setting a plan.
	Cost *Cost `json:"cost,omitempty"`
	// Change is only in the response to setting a plan that affects existing backups.
	Change *RetentionEffect `json:"change,omitempty"`
}

// Running is a backup under way.
type Running struct {
	Host     string `json:"host"`
	Planned  bool   `json:"planned,omitempty"`
	Checking bool   `json:"checking,omitempty"` // the copy is done and is being verified
	Bytes    int64  `json:"bytes,omitempty"`    // disk bytes processed so far, out of Of
	Of       int64  `json:"of,omitempty"`
}

// Status returns the status at the time now, or nil if there is nothing to report. copying is the progress reported by
// one of the guest's processes, or nil if none is making a backup.
func (s *State) Status(now time.Time, copying *Running) *Status {
	t := Status{Last: s.Last, Running: copying}
	if c := s.Claim; c != nil {
		t.Running = &Running{Host: c.Host, Planned: true, Checking: c.Checking}
		if copying != nil && copying.Host == c.Host && !c.Checking {
			t.Running.Bytes, t.Running.Of = copying.Bytes, copying.Of
		}
	}
	if s.Plan == nil {
		if t == (Status{}) {
			return nil
		}
		return &t
	}
	t.Plan, t.Failure, t.Undeleted, t.Next = &s.Plan.Plan, s.Failure, s.Undeleted, s.Next(now)
	if t.Policy, t.Space = s.Plan.Policy, s.Space; s.Claim == nil && s.Due(now) {
		t.Waiting = cmp.Or(s.blocked, s.Waiting)
	}
	t.Wanted = s.due(now) || s.Claim != nil || !s.nextRetry().IsZero()
	var last time.Time
	if s.Last != nil {
		last = s.Last.At
	}
	if from := latest(now, s.Plan.Since, last); !from.IsZero() && !s.unchanged {
		t.Deadline = s.times.Next(from).Add(time.Duration(s.Plan.OverdueAfterSeconds) * time.Second)
		t.Overdue = now.After(t.Deadline)
	}
	return &t
}

// Next returns when the next attempt starts, or should have started. The guest must have a plan.
func (s *State) Next(now time.Time) time.Time {
	from := latest(now, s.Plan.Since, s.Round)
	if s.Requested || s.replacementDue(now) || from.IsZero() {
		return s.times.In(now.Truncate(time.Second))
	}
	next := s.times.Next(from)
	if again := s.nextRetry(); s.Claim == nil && !again.IsZero() && again.Before(next) {
		return s.times.In(again)
	}
	return next
}

// Failing reports whether users must be alerted to failures. A single failure is normal after a failover, and the next
// attempt recovers from it.
func (t *Status) Failing() bool { return t.Failure != nil && t.Failure.InRow > 1 }
