package backupplan

import "time"

// Status is what people are told of the backups of a guest.
type Status struct {
	Plan    *Plan    `json:"plan,omitempty"`
	Policy  string   `json:"policy,omitempty"` // that Plan comes from
	Last    *Backup  `json:"last,omitempty"`   // the last good one, planned or not
	Running *Running `json:"running,omitempty"`
	// Next is when the plan's next attempt begins. It is past while one waits for the guest, a host or another backup.
	Next time.Time `json:"next,omitzero"`
	// Wanted says that the plan owes a backup: it is due, under way, or will be tried again.
	Wanted bool `json:"wanted,omitempty"`
	// Deadline is when there has to be a newer good backup, and Overdue says that it has passed.
	Deadline time.Time `json:"deadline,omitzero"`
	Overdue  bool      `json:"overdue,omitempty"`
	// Failure is the plan's last attempt, unless one has succeeded since.
	Failure *Failure `json:"failure,omitempty"`
	// Undeleted says why the plan's old backups are still there.
	Undeleted string `json:"undeleted,omitempty"`
	// Change is only in the response to setting a plan that affects existing backups.
	Change *RetentionEffect `json:"change,omitempty"`
}

// Running is a backup under way.
type Running struct {
	Host     string `json:"host"`
	Planned  bool   `json:"planned,omitempty"`
	Checking bool   `json:"checking,omitempty"` // it is copied, and is being read back
	Bytes    int64  `json:"bytes,omitempty"`    // of the disks that have been gone through, of Of
	Of       int64  `json:"of,omitempty"`
}

// Status is the state at a moment; nil: there is nothing to tell. copying is what a process of the guest tells; nil: none makes a backup.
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
	t.Policy = s.Plan.Policy
	t.Wanted = s.due(now) || s.Claim != nil || !s.retry().IsZero()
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

// Next is when the next attempt of a guest with a plan begins, or should have begun.
func (s *State) Next(now time.Time) time.Time {
	from := latest(now, s.Plan.Since, s.Round)
	if s.Ordered || s.replacementDue(now) || from.IsZero() {
		return s.times.In(now.Truncate(time.Second))
	}
	next := s.times.Next(from)
	if again := s.retry(); s.Claim == nil && !again.IsZero() && again.Before(next) {
		return s.times.In(again)
	}
	return next
}

// Failing says that people have to hear of failures. One alone is what a takeover causes, and the next attempt mends it.
func (t *Status) Failing() bool { return t.Failure != nil && t.Failure.InRow > 1 }
