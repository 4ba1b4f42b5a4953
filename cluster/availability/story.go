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
type StoryInput struct {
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
const maxOperationDelay = 10 * time.Minute

// Explain builds the story of a guest.
func Explain(s StoryInput) Story {
	out := Story{Guest: s.Guest, State: s.Now.State, Sentences: []string{}}
	events := sortedByTime(s.Events)
	last := -1
	for i := range events {
		if events[i].isTransition() {
			last = i
		}
	}
	var of *incident.Incident
	if last < 0 {
		out.Sentences = append(out.Sentences, fmt.Sprintf("No reachable member has recorded a change of guest %s.", s.Guest))
	} else {
		e := events[last]
		out.At = e.At
		operation := trigger(events[:last], e)
		out.Sentences = append(out.Sentences, s.describeChange(events, e))
		if of = s.incident(e); of != nil {
			out.Sentences = append(out.Sentences, of.Explanation)
		}
		if of != nil && of.Cause == incident.SiteLost {
			own, _ := of.Only([]string{s.Guest})
			out.Sentences = append(out.Sentences, own.Impact, own.Loss)
		} else {
			out.Sentences = append(out.Sentences, describeImpact(e), describeInitiator(e, operation, s.Location))
		}
	}
	out.Sentences = append(slices.DeleteFunc(out.Sentences, func(x string) bool { return x == "" }), s.describeCurrent(events, last)...)
	if of != nil {
		out.Sentences = append(slices.DeleteFunc(out.Sentences, func(x string) bool { return x == noAction }),
			of.Action, fmt.Sprintf("`pollux incident show %s` has the timeline.", textfmt.Shell(of.ID)))
	}
	return out
}

const noAction = "No action is needed."

// incident returns the one that an event belongs to, or nil.
func (s *StoryInput) incident(e Event) *incident.Incident {
	for n := range s.Incidents {
		for _, effect := range s.Incidents[n].Effects {
			crash := effect.Outcome == incident.Crashed && e.text(incident.Key) == incident.MarkCrash
			change := effect.Term != 0 && uint64(effect.Term) == e.Term && slices.Contains([]string{kindFailover, kindSwitchover, kindStart, kindGoSolo}, e.Kind)
			restore := effect.Outcome == incident.FailedOver && e.Kind == kindRestore && effect.At.Sub(e.At).Abs() < time.Minute
			if effect.Guest == s.Guest && (crash || change || restore) {
				return &s.Incidents[n]
			}
		}
	}
	return nil
}

// trigger returns the operation that led to an event, or the event in which a host initiated a switchover. It returns
// nil if there is neither.
func trigger(before []Event, e Event) *Event {
	operations := map[string][]string{kindStart: {"start", "create", "resume", "reboot"}, kindStop: {"stop", "suspend", "reboot"}, kindReset: {"reset"}, kindSwitchover: {"switchover"}, kindRestore: {e.text("what")}}[e.Kind]
	stopped := false
	for _, o := range slices.Backward(before) {
		if e.Kind == kindStart && o.Kind == kindStop && !stopped { // a reboot stops the guest first
			operations, stopped = []string{"reboot"}, true
			continue
		}
		if e.Kind == kindStart && o.restoration() != "" { // a restore may start the guest
			operations = []string{o.text("what")}
			continue
		}
		if e.At.Sub(o.At) > maxOperationDelay || o.isTransition() && (e.Kind != kindRestore || o.Kind != kindStop) { // a restore may stop the guest first
			return nil
		}
		if o.Kind == kindOperation && slices.Contains(operations, o.text("what")) || e.Kind == kindSwitchover && o.isMove() {
			return &o
		}
	}
	return nil
}

// timeLayout includes the zone, because the reader's may differ from the member's.
const timeLayout = "2006-01-02 15:04:05 MST"

// describeChange describes the last change.
func (s *StoryInput) describeChange(all []Event, e Event) string {
	when := e.At.In(s.Location).Format(timeLayout)
	if e.suspends() {
		return fmt.Sprintf("On %s guest %s was suspended on host %s.", when, s.Guest, e.Host)
	}
	if e.resumes() {
		return fmt.Sprintf("On %s guest %s was resumed on host %s from its saved memory.", when, s.Guest, e.Host)
	}
	switch e.Kind {
	case kindStart:
		return fmt.Sprintf("On %s guest %s was started on host %s.", when, s.Guest, e.Host)
	case kindStop:
		return fmt.Sprintf("On %s guest %s stopped on host %s: %s.", when, s.Guest, e.Host, reason(e))
	case kindReset:
		return fmt.Sprintf("On %s guest %s rebooted on host %s: %s.", when, s.Guest, e.Host, reason(e))
	case kindRestore:
		return fmt.Sprintf("On %s guest %s was %s on host %s.", when, s.Guest, e.restoration(), e.Host)
	case kindCrash:
		return fmt.Sprintf("On %s guest %s crashed on host %s: %s.", when, s.Guest, e.Host, reason(e))
	case kindPaused:
		return fmt.Sprintf("On %s guest %s was paused on host %s: %s.", when, s.Guest, e.Host, reason(e))
	case kindGoSolo:
		return fmt.Sprintf("On %s host %s, where guest %s runs, lost the guest's replica on host %s: %s.", when, e.Host, s.Guest, cmp.Or(e.host("without"), "the other side"), reason(e))
	case kindSwitchover:
		return fmt.Sprintf("On %s guest %s was switched over to host %s%s.", when, s.Guest, e.Host, s.from(e))
	}
	for _, b := range all { // both hosts log it at the same time, each by its own clock
		if b.Kind == kindSurrender && b.Term == e.Term {
			return fmt.Sprintf("On %s host %s could no longer run guest %s (%s), and the guest failed over to host %s.", when, b.Host, s.Guest, reason(b), e.Host)
		}
	}
	return fmt.Sprintf("On %s guest %s failed over%s to host %s.", when, s.Guest, s.from(e), e.Host)
}

func reason(e Event) string {
	return strings.TrimRight(cmp.Or(e.text("reason"), "the event log gives no reason"), ". ")
}

func (s *StoryInput) from(e Event) string {
	if old := s.ranOn(e.At, e.Host); old != "" {
		return " from host " + old
	}
	return ""
}

// ranOn returns the last host other than but on which the guest ran before a time.
func (s *StoryInput) ranOn(at time.Time, but string) string {
	for _, x := range slices.Backward(s.Before) {
		if x.From.Before(at) && x.Primary != "" && x.Primary != but {
			return x.Primary
		}
	}
	return ""
}

// describeImpact describes how the change affected the guest and its users.
func describeImpact(e Event) string {
	if e.restarts() {
		return "The guest restarted from its mirrored disks: it kept every acknowledged write, and lost its memory and open connections."
	}
	switch e.Kind {
	case kindFailover, kindSwitchover:
		return "The guest paused briefly and kept its memory, disks and open connections."
	case kindGoSolo:
		return "The guest continued and lost nothing, but could no longer fail over."
	case kindReset:
		return "To its users this was a restart: open connections were closed, and data not yet on disk was lost."
	}
	return ""
}

// describeInitiator describes who requested the change.
func describeInitiator(e Event, operation *Event, zone *time.Location) string {
	switch {
	case operation != nil && operation.isMove():
		why, _, _ := strings.Cut(reason(*operation), "; once it is done: ") // the remedy may have been applied by now
		return fmt.Sprintf("Host %s initiated this. Its reason: %s.", operation.Host, why)
	case operation != nil: // a member that forwards an operation records its operator
		return fmt.Sprintf("%s requested this at %s.", cmp.Or(operation.text("operator"), operation.Actor), operation.At.In(zone).Format(timeLayout))
	case e.Kind == kindFailover, e.Kind == kindGoSolo:
		return "A quorum of the cluster's voters decided this automatically."
	case e.Kind == kindSwitchover:
		return "Pollux did this automatically: the event log has no request for it."
	case e.Kind == kindStart:
		return "Pollux did this automatically, because the guest is meant to run."
	}
	return ""
}

// describeCurrent describes the guest's current state, and what remains to do.
func (s *StoryInput) describeCurrent(events []Event, last int) []string {
	if r := s.Now.Unreachable; r != nil {
		return []string{fmt.Sprintf("It runs on host %s, but is unreachable: %s.", s.Primary, r.Text), "Action needed: " + r.Remedy + "."}
	}
	switch s.Now.State {
	case health.Protected:
		since := ""
		for _, e := range events[last+1:] {
			if e.Kind == kindProtect {
				since = " since " + e.At.In(s.Location).Format(timeLayout)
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
