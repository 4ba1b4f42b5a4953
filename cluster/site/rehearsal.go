package site

import (
	"cmp"
	"fmt"
	"time"

	"github.com/pollux-ha/pollux/cluster/drill"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/internal/names"
	"github.com/pollux-ha/pollux/internal/schedule"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

// TestKind is the kind of the document that holds a site's last Test, under the site's name. Its guests' results are in
// their records.
const TestKind = "site-test"

// testDelay is how late a scheduled test may be without an alarm.
const testDelay = time.Hour

// TestPlan schedules site tests.
type TestPlan struct {
	Schedule string   `json:"schedule"` // see schedule.Forms
	Zone     string   `json:"zone,omitempty"`
	Guests   []string `json:"guests,omitempty"` // if empty, those that a site failover would start
}

// check accepts nil.
func (p *TestPlan) check() error {
	if p == nil {
		return nil
	}
	if len(p.Guests) > MaxGuests {
		return errdefs.At("guests", fmt.Errorf("a site has at most %d guests", MaxGuests))
	}
	_, err := schedule.Parse(p.Schedule, p.Zone)
	for _, guest := range p.Guests {
		err = cmp.Or(err, errdefs.At("guests", names.Guest(guest)))
	}
	return err
}

// Test is a run of a site's guests from their standby disks, on an isolated network.
type Test struct {
	ID       string    `json:"id"`
	Since    time.Time `json:"since"`              // of the site
	Operator string    `json:"operator,omitempty"` // empty if it was scheduled
	Began    time.Time `json:"began"`
	Ended    time.Time `json:"ended,omitzero"`
	// State is drill.Probing until it has ended. Reason is why it has not passed.
	State  drill.State   `json:"state"`
	Reason string        `json:"reason,omitempty"`
	Guests []TestedGuest `json:"guests,omitempty"`
}

// Level returns the cluster level that a test needs.
func (Test) Level() int { return StandbyLevel }

// Running reports whether the test is in progress. t may be nil.
func (t *Test) Running() bool { return t != nil && t.Ended.IsZero() }

// Description describes the test's state.
func (t *Test) Description() string {
	if t.Running() {
		return "running"
	}
	return outcomeText(t.State, t.Reason)
}

func outcomeText(s drill.State, reason string) string {
	switch s {
	case drill.Passed:
		return "passed"
	case drill.Failed:
		return "failed: " + reason
	}
	return "aborted: " + reason
}

// TestedGuest is a guest's part in a Test.
type TestedGuest struct {
	Test  string    `json:"test"` // its ID
	Guest string    `json:"guest"`
	Time  time.Time `json:"time,omitzero"` // of its standby disks
	// State is drill.Probing until its outcome is known.
	State  drill.State `json:"state"`
	Reason string      `json:"reason,omitempty"`
	// Probes is how many it has. AnswerSeconds is the time from the beginning of the test until all had succeeded.
	Probes        int     `json:"probes,omitempty"`
	AnswerSeconds float64 `json:"answer_seconds,omitempty"`
}

// Description describes a guest's result.
func (g TestedGuest) Description() string {
	switch {
	case g.State == drill.Probing:
		return "running"
	case g.State == drill.Passed && g.Probes == 0:
		return "started, but not probed: it has no drill schedule at the other site"
	case g.State == drill.Passed:
		return fmt.Sprintf("passed: %s succeeded after %.1f s", textfmt.Count(g.Probes, "probe"), g.AnswerSeconds)
	}
	return outcomeText(g.State, g.Reason)
}

// Verdict returns a test's outcome. A guest that has failed outweighs one whose test was aborted.
func Verdict(guests []TestedGuest) (_ drill.State, reason string) {
	for _, state := range []drill.State{drill.Failed, drill.Aborted} {
		var affected []string
		for _, g := range guests {
			if g.State == state {
				affected, reason = append(affected, g.Guest), cmp.Or(reason, g.Guest+": "+g.Reason)
			}
		}
		if len(affected) > 1 {
			reason += fmt.Sprintf(" (and %s)", textfmt.Count(len(affected)-1, "more guest"))
		}
		if affected != nil {
			return state, reason
		}
	}
	return drill.Passed, ""
}

// NextTest returns when the next scheduled test is due, or zero. last may be nil.
func (s *Site) NextTest(last *Test, now time.Time) time.Time {
	if s.From == nil || s.From.Tests == nil || !s.TakenOver.IsZero() {
		return time.Time{}
	}
	times, err := schedule.Parse(s.From.Tests.Schedule, s.From.Tests.Zone)
	if err != nil {
		return time.Time{}
	}
	after := s.TestsSince
	if last != nil && last.Began.After(after) {
		after = last.Began
	}
	if schedule.Ahead(after, now) {
		return now
	}
	return times.Next(after)
}

// TestProblem returns why scheduled tests need attention, or "".
func (s *Site) TestProblem(last *Test, now time.Time) string {
	switch next := s.NextTest(last, now); {
	case next.IsZero() || last.Running():
	case now.Sub(next) > testDelay:
		return "none has run since one was due at " + next.UTC().Format("2006-01-02 15:04 UTC")
	case last != nil && last.State != drill.Passed && !last.Began.Before(s.TestsSince):
		return "the last one " + last.Description()
	}
	return ""
}
