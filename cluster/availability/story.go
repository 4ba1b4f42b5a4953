package availability

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/cluster/health"
	"github.com/pollux-ha/pollux/cluster/incident"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

// Story explains a guest's last change in prose: what happened, its impact, who decided it, what is being done, and
// what remains to do.
type Story struct {
	Guest     string    `json:"guest"`
	At        time.Time `json:"at,omitzero"` // of the change; zero if no responding member knows of one
	State     string    `json:"state"`       // of the guest, now
	Sentences []string  `json:"sentences"`
}

// StoryInput holds the facts from which a Story is built.
type Scene struct {
	Guest     string
	Primary   string // where it runs now
	Replica   string
	Now       health.Health
	Halted    bool      // it has stopped unexpectedly
	Events    []Event   // of all members
	Before    []Stretch // the members' observations
	Incidents []incident.Incident
	Location  *time.Location
}

// maxOperationDelay is how long after an operation its effect may occur.
const orderTime = 10 * time.Minute

// Explain builds the story of a guest.
func Tell(s Scene) Story {
	out := Story{Guest: s.Guest, State: s.Now.State, Sentences: []string{}}
	events := inOrder(s.Events)
	last := -1
	for i := range events {
		if events[i].isTurn() {
			last = i
		}
	}
	var of *incident.Incident
	if last < 0 {
		out.Sentences = append(out.Sentences, fmt.Sprintf("No reachable member has recorded a change of guest %s.", s.Guest))
	} else {
		e := events[last]
		out.At = e.At
		order := cause(events[:last], e)
		out.Sentences = append(out.Sentences, s.happened(events, e))
		if of = s.incident(e); of != nil {
			out.Sentences = append(out.Sentences, of.Explanation)
		}
		out.Sentences = append(out.Sentences, noticed(e), decided(e, order, s.Location))
	}
	out.Sentences = append(slices.DeleteFunc(out.Sentences, func(x string) bool { return x == "" }), s.present(events, last)...)
	if of != nil {
		out.Sentences = append(slices.DeleteFunc(out.Sentences, func(x string) bool { return x == noAction }),
			of.Action, fmt.Sprintf("`pollux incident show %s` has the timeline.", textfmt.Shell(of.ID)))
	}
	return out
}

const noAction = "No action is needed."

// incident returns the one that an event belongs to, or nil.
func (s *Scene) incident(e Event) *incident.Incident {
	for n := range s.Incidents {
		for _, effect := range s.Incidents[n].Effects {
			crash := effect.Outcome == incident.Crashed && e.text(incident.Key) == incident.MarkCrash
			change := effect.Term != 0 && uint64(effect.Term) == e.Term && slices.Contains([]string{takeover, switchover, started, goesSolo}, e.Kind)
			if effect.Guest == s.Guest && (crash || change) {
				return &s.Incidents[n]
			}
		}
	}
	return nil
}

// trigger returns the operation that led to an event, or the event in which a host initiated a switchover. It returns
// nil if there is neither.
func cause(before []Event, e Event) *Event {
	orders := map[string][]string{started: {"start", "create", "resume", "reboot"}, stopped: {"stop", "suspend", "reboot"}, booted: {"reset"}, switchover: {"switchover"}, restored: {e.text("what")}}[e.Kind]
	for _, o := range slices.Backward(before) {
		if e.At.Sub(o.At) > orderTime || o.isTurn() && (e.Kind != restored || o.Kind != stopped) { // a restore may stop the guest first
			return nil
		}
		if o.Kind == ordered && slices.Contains(orders, o.text("what")) || e.Kind == switchover && o.isMove() {
			return &o
		}
	}
	return nil
}

// timeLayout includes the zone, because the reader's may differ from the member's.
const moment = "2006-01-02 15:04:05 MST"

// describeChange describes the last change.
func (s *Scene) happened(all []Event, e Event) string {
	when := e.At.In(s.Location).Format(moment)
	if e.suspends() {
		return fmt.Sprintf("On %s guest %s was suspended on host %s.", when, s.Guest, e.Host)
	}
	if e.resumes() {
		return fmt.Sprintf("On %s guest %s was resumed on host %s from its saved memory.", when, s.Guest, e.Host)
	}
	switch e.Kind {
	case started:
		return fmt.Sprintf("On %s guest %s was started on host %s.", when, s.Guest, e.Host)
	case stopped:
		return fmt.Sprintf("On %s guest %s stopped on host %s: %s.", when, s.Guest, e.Host, reason(e))
	case booted:
		return fmt.Sprintf("On %s guest %s rebooted on host %s: %s.", when, s.Guest, e.Host, reason(e))
	case restored:
		return fmt.Sprintf("On %s guest %s was %s on host %s.", when, s.Guest, e.restoration(), e.Host)
	case crashed:
		return fmt.Sprintf("On %s guest %s crashed on host %s: %s.", when, s.Guest, e.Host, reason(e))
	case stands:
		return fmt.Sprintf("On %s guest %s was paused on host %s: %s.", when, s.Guest, e.Host, reason(e))
	case goesSolo:
		return fmt.Sprintf("On %s host %s, where guest %s runs, lost the guest's replica on host %s: %s.", when, e.Host, s.Guest, cmp.Or(e.host("without"), "the other side"), reason(e))
	case switchover:
		return fmt.Sprintf("On %s guest %s was switched over to host %s%s.", when, s.Guest, e.Host, s.from(e))
	}
	for _, b := range all { // both hosts log it at the same time, each by its own clock
		if b.Kind == surrender && b.Term == e.Term {
			return fmt.Sprintf("On %s host %s could no longer run guest %s (%s), and the guest failed over to host %s.", when, b.Host, s.Guest, reason(b), e.Host)
		}
	}
	return fmt.Sprintf("On %s guest %s failed over%s to host %s.", when, s.Guest, s.from(e), e.Host)
}

func reason(e Event) string {
	return strings.TrimRight(cmp.Or(e.text("reason"), "the event log gives no reason"), ". ")
}

func (s *Scene) from(e Event) string {
	if old := s.ranOn(e.At, e.Host); old != "" {
		return " from host " + old
	}
	return ""
}

// ranOn returns the last host other than but on which the guest ran before a time.
func (s *Scene) ranOn(at time.Time, but string) string {
	for _, x := range slices.Backward(s.Before) {
		if x.From.Before(at) && x.Primary != "" && x.Primary != but {
			return x.Primary
		}
	}
	return ""
}

// describeImpact describes how the change affected the guest and its users.
func noticed(e Event) string {
	if e.restarts() {
		return "The guest restarted from its mirrored disks: it kept every acknowledged write, and lost its memory and open connections."
	}
	switch e.Kind {
	case takeover, switchover:
		return "The guest paused briefly and kept its memory, disks and open connections."
	case goesSolo:
		return "The guest continued and lost nothing, but could no longer fail over."
	case booted:
		return "To its users this was a restart: open connections were closed, and data not yet on disk was lost."
	}
	return ""
}

// describeInitiator describes who requested the change.
func decided(e Event, order *Event, zone *time.Location) string {
	switch {
	case order != nil && order.isMove():
		why, _, _ := strings.Cut(reason(*order), "; once it is done: ") // the remedy may have been applied by now
		return fmt.Sprintf("Host %s initiated this. Its reason: %s.", order.Host, why)
	case order != nil: // a member that forwards an operation records its operator
		return fmt.Sprintf("%s requested this at %s.", cmp.Or(order.text("operator"), order.Actor), order.At.In(zone).Format(moment))
	case e.Kind == takeover, e.Kind == goesSolo:
		return "A quorum of the cluster's voters decided this automatically."
	case e.Kind == switchover:
		return "Pollux did this automatically: the event log has no request for it."
	case e.Kind == started:
		return "Pollux did this automatically, because the guest is meant to run."
	}
	return ""
}

// describeCurrent describes the guest's current state, and what remains to do.
func (s *Scene) present(events []Event, last int) []string {
	if r := s.Now.Unreachable; r != nil {
		return []string{fmt.Sprintf("It runs on host %s, but is unreachable: %s.", s.Primary, r.Text), "Action needed: " + r.Remedy + "."}
	}
	switch s.Now.State {
	case health.Protected:
		since := ""
		for _, e := range events[last+1:] {
			if e.Kind == protects {
				since = " since " + e.At.In(s.Location).Format(moment)
			}
		}
		return []string{fmt.Sprintf("It is protected%s: it runs on host %s, and host %s holds its replica.", since, s.Primary, s.Replica), noAction}
	case health.Mirrored:
		return []string{fmt.Sprintf("It is mirrored: %s.", s.Now.Detail)}
	case health.Stopped:
		if s.Halted {
			return []string{"It stopped unexpectedly.", "Action needed: start it, or stop it to confirm that it stays off."}
		}
		return []string{"It is stopped, as requested."}
	case health.Suspended:
		return []string{fmt.Sprintf("It is suspended, as requested: %s.", s.Now.Detail)}
	case health.Syncing:
		return []string{fmt.Sprintf("It runs on host %s, and its replica is synchronizing: it can't fail over until that is done.", s.Primary), "Wait for it to finish."}
	}
	now := fmt.Sprintf("Now it is %s", s.Now.State)
	if s.Now.State == health.Solo || s.Now.State == health.Unprotected {
		now = fmt.Sprintf("It runs on host %s without protection", s.Primary)
	}
	if len(s.Now.Reasons) == 0 {
		if s.Now.Detail != "" {
			now += ": " + strings.TrimRight(s.Now.Detail, ". ")
		}
		return []string{now + "."}
	}
	var todo []string
	for _, r := range s.Now.Reasons {
		if r.Remedy != "" && !slices.Contains(todo, r.Remedy) {
			todo = append(todo, r.Remedy)
		}
	}
	now += ": " + strings.TrimRight(s.Now.Reasons[0].Text, ". ") + "."
	if len(todo) == 0 {
		return []string{now}
	}
	return []string{now, "Action needed: " + strings.Join(todo, "; ") + "."}
}
