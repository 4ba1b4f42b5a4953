// Package maintenanceplan decides when a host's scheduled maintenance starts and ends. It does no I/O and has no clock.
//
// A window is a separate document, which exists as long as its maintenance lasts. Maintenance that a window has started
// is Timed, and ends when its window is over or gone. So Decide needs no state: a new leader continues from the
// document store, wherever the old one was interrupted.
package maintenanceplan

import (
	"errors"
	"fmt"
	"time"

	"github.com/pollux-ha/pollux/cluster/maintenance"
	"github.com/pollux-ha/pollux/cluster/raftstate/docstore"
)

// WindowKind is the kind of the documents, which are named after their host.
const WindowKind = "maintenance-window"

const (
	day = 24 * time.Hour
	// maxLeadTime and maxLength limit a window. Anything beyond them is more likely a wrong date.
	maxLeadTime, maxLength = 366 * day, 31 * day
	// slack is how late a window may start and still count as on time.
	slack = time.Minute
)

// Window is a period of scheduled maintenance for a host.
type Window struct {
	From  time.Time `json:"from"`
	Until time.Time `json:"until"`
	By    string    `json:"by,omitempty"`
	Note  string    `json:"note,omitempty"`
	// Problem is why it could not start at the last attempt.
	Problem string `json:"problem,omitempty"`
	// Missed is true if it is over and never started. It is kept until an operator cancels it or plans another one.
	Missed bool `json:"missed,omitempty"`
}

// WindowOf reads a document. It returns nil if there is no readable window.
func WindowOf(d docstore.Document) *Window {
	if d.Version == 0 {
		return nil
	}
	w, err := docstore.Read[Window](d)
	if err != nil {
		return nil
	}
	return &w
}

// Check validates a new window.
func (w *Window) Check(now time.Time) error {
	switch {
	case w.From.IsZero() || w.Until.IsZero():
		return errors.New("specify the start and end of the maintenance")
	case now.Sub(w.From) > slack:
		return fmt.Errorf("its start, %s, is in the past: it is now %s", formatTime(w.From), formatTime(now))
	case !w.Until.After(w.From), !w.Until.After(now):
		return fmt.Errorf("its end, %s, must be after its start, %s, and in the future", formatTime(w.Until), formatTime(w.From))
	case w.From.Sub(now) > maxLeadTime:
		return fmt.Errorf("its start, %s, is more than %d days ahead", formatTime(w.From), maxLeadTime/day)
	case w.Until.Sub(w.From) > maxLength:
		return fmt.Errorf("%s is more than %d days; maintenance without an end may last longer", w.Span(), maxLength/day)
	case len(w.Note) > maintenance.MaxNoteBytes:
		return fmt.Errorf("the note has %d bytes; the limit is %d", len(w.Note), maintenance.MaxNoteBytes)
	}
	return nil
}

// Due reports whether its start time has come, and it has not been marked as missed.
func (w *Window) Due(now time.Time) bool { return !w.Missed && !now.Before(w.From) }

// Overlaps reports whether two windows overlap.
func (w *Window) Overlaps(o *Window) bool { return w.From.Before(o.Until) && o.From.Before(w.Until) }

// Span describes its times.
func (w *Window) Span() string { return "from " + formatTime(w.From) + " until " + formatTime(w.Until) }

func formatTime(t time.Time) string { return t.UTC().Format("2006-01-02 15:04 UTC") }

// StartProblem returns why the window of a host that is not in maintenance has not started, or "" if it is not late.
func (w *Window) StartProblem(now time.Time) string {
	switch {
	case w.Problem != "":
		return w.Problem
	case w.Missed || now.Sub(w.From) > slack:
		return "no member could start it: the cluster was down, or had no quorum"
	}
	return ""
}

// Step is the leader's next action for a host.
type Step int

const (
	Wait   Step = iota
	Begin       // even if late, as long as the window lasts
	End         // end the maintenance, and remove its window
	Miss        // the window is over and never started
	Forget      // the window is over, and the host is in open-ended maintenance
)

// Decide returns the next step for a host. w is its window and work its maintenance. Either may be nil.
func Decide(w *Window, work *maintenance.Host, now time.Time) Step {
	over := w == nil || !now.Before(w.Until)
	switch {
	case work != nil && work.Timed && over:
		return End
	case w == nil, w.Missed, work != nil && !over:
		return Wait
	case work != nil:
		return Forget
	case over:
		return Miss
	case w.Due(now):
		return Begin
	}
	return Wait
}
