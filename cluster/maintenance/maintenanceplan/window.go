// Package maintenanceplan decides when the maintenance of a host begins and ends by itself. It does no I/O, and has no clock.
//
// A window is a document of its own, which stays for as long as its maintenance lasts. Maintenance that a window has begun is Timed, and ends when
// its window is over or gone. So Decide needs no memory: a new leader goes on from what the document store has, wherever the old one was cut off.
package maintenanceplan

import (
	"errors"
	"fmt"
	"time"

	"github.com/pollux-ha/pollux/cluster/maintenance"
	"github.com/pollux-ha/pollux/cluster/raftstate/docstore"
)

// WindowKind is that of the documents. Each has the name of its host.
const WindowKind = "maintenance-window"

const (
	day = 24 * time.Hour
	// aheadMax and lengthMax bound a window. What is beyond them is more likely a wrong date.
	aheadMax, lengthMax = 366 * day, 31 * day
	// slack is how long after its time a window still counts as punctual.
	slack = time.Minute
)

// Window is when a host is to be in maintenance.
type Window struct {
	From  time.Time `json:"from"`
	Until time.Time `json:"until"`
	By    string    `json:"by,omitempty"`
	Note  string    `json:"note,omitempty"`
	// Problem is why it could not begin at the last attempt.
	Problem string `json:"problem,omitempty"`
	// Missed says that it is over and has never begun. It stays until somebody calls it off or plans another one.
	Missed bool `json:"missed,omitempty"`
}

// WindowOf reads a document; nil: there is none.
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

// Check says what is wrong with a new window.
func (w *Window) Check(now time.Time) error {
	switch {
	case w.From.IsZero() || w.Until.IsZero():
		return errors.New("specify the start and end of the maintenance")
	case now.Sub(w.From) > slack:
		return fmt.Errorf("its start, %s, is in the past: it is now %s", moment(w.From), moment(now))
	case !w.Until.After(w.From), !w.Until.After(now):
		return fmt.Errorf("its end, %s, must be after its start, %s, and in the future", moment(w.Until), moment(w.From))
	case w.From.Sub(now) > aheadMax:
		return fmt.Errorf("its start, %s, is more than %d days ahead", moment(w.From), aheadMax/day)
	case w.Until.Sub(w.From) > lengthMax:
		return fmt.Errorf("%s is more than %d days; maintenance without an end may last longer", w.Span(), lengthMax/day)
	case len(w.Note) > maintenance.NoteMax:
		return fmt.Errorf("the note has %d bytes; the limit is %d", len(w.Note), maintenance.NoteMax)
	}
	return nil
}

// Due says that its time has come, and that nobody has given it up for missed.
func (w *Window) Due(now time.Time) bool { return !w.Missed && !now.Before(w.From) }

// Overlaps says that both have a moment in common.
func (w *Window) Overlaps(o *Window) bool { return w.From.Before(o.Until) && o.From.Before(w.Until) }

// Span says its times.
func (w *Window) Span() string { return "from " + moment(w.From) + " until " + moment(w.Until) }

func moment(t time.Time) string { return t.UTC().Format("2006-01-02 15:04 UTC") }

// Trouble says why the window of a host that is not in maintenance has not begun; "": it need not have.
func (w *Window) Trouble(now time.Time) string {
	switch {
	case w.Problem != "":
		return w.Problem
	case w.Missed || now.Sub(w.From) > slack:
		return "no member could start it: the cluster was down, or had no quorum"
	}
	return ""
}

// Step is what the leader does about a host.
type Step int

const (
	Wait   Step = iota
	Begin       // also late, as long as the window lasts
	End         // the maintenance, and its window
	Miss        // the window is over and has never begun
	Forget      // the window is over, and somebody has the host in maintenance without an end
)

// Decide says what is to be done about a host. w is its window and work its maintenance; nil: it has none.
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
