package incident

import (
	"slices"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// AsEvacuation marks a move as the result of a fault, which makes it an incident.
func AsEvacuation(c raftstate.Command, cause raftstate.Cause, why string) raftstate.Command {
	c.Evacuation, c.Cause, c.Reason = true, cause, raftstate.ShortReason(evacuationPrefix+why)
	return c
}

// correlationWindow is how far apart the effects of one sudden fault may be.
const correlationWindow = 30 * time.Second

// Tracker decides what a member records for incidents. It is not safe for concurrent use.
type Tracker struct {
	recorded map[string]raftstate.Term // term of each guest's last change; Raft replays entries after a restart
	pending  map[string]bool
	failed   map[string]time.Time // when each host last lost a guest
	held     []Record             // recent symptoms, which matter only if their host loses a guest
}

// NewTracker continues from a member's own earlier records, oldest first.
func NewTracker(earlier []Record) *Tracker {
	t := &Tracker{recorded: map[string]raftstate.Term{}, pending: map[string]bool{}, failed: map[string]time.Time{}}
	t.note(earlier)
	return t
}

func (t *Tracker) note(records []Record) []Record {
	for _, r := range records {
		if (r.Mark == MarkChange || r.Mark == MarkRecovered) && r.Term >= t.recorded[r.Guest] {
			t.recorded[r.Guest], t.pending[r.Guest] = r.Term, r.Mark == MarkChange
		}
	}
	return records
}

// Decided handles a decision that Raft made at the time at, and that is applied now, and returns the records to write.
// A command without a kind can only complete a recovery.
func (t *Tracker) Decided(c *raftstate.Command, was, is *raftstate.Assignment, at, now time.Time) (records []Record) {
	r := Record{Guest: was.Guest, Term: max(is.Term, was.Term+1)}
	if was.Guest == "" || r.Term <= t.recorded[r.Guest] {
		return nil
	}
	r.Detail = change(c, was, is)
	r.Decided, r.event.Time = at.UTC(), now
	switch {
	case r.Effect == ReplicaLost:
		records = t.symptom(r)
	case r.Effect != "":
		t.failed[r.host()] = now
		records = t.note(append([]Record{r}, t.release(r.host(), now.Add(-correlationWindow-r.delay()))...))
	}
	if !recovered(is) {
		return records
	}
	t.held = slices.DeleteFunc(t.held, func(h Record) bool { return h.Guest == r.Guest })
	if t.pending[r.Guest] {
		r.Detail = Detail{Mark: MarkRecovered, Decided: at.UTC(), To: is.Replica.Host}
		records = append(records, t.note([]Record{r})...)
	}
	return records
}

// Gone handles a member that has stopped responding, and returns the records to write.
func (t *Tracker) Gone(member string, now time.Time) []Record {
	r := Record{Detail: Detail{Mark: MarkUnreachable, Target: member}}
	r.event.Time = now
	return t.symptom(r)
}

func (t *Tracker) symptom(r Record) []Record {
	now := r.event.Time
	if now.Sub(t.failed[r.host()]) <= correlationWindow {
		return t.note([]Record{r})
	}
	for len(t.held) > 0 && now.Sub(t.held[0].event.Time) > recurrenceWindow {
		t.held = t.held[1:]
	}
	t.held = append(t.held, r)
	return nil
}

// release removes the held symptoms of a host, and returns those since the given time.
func (t *Tracker) release(host string, since time.Time) (records []Record) {
	t.held = slices.DeleteFunc(t.held, func(r Record) bool {
		if r.host() == host && !r.event.Time.Before(since) {
			records = append(records, r)
		}
		return r.host() == host
	})
	return records
}

// change describes a decision. It has no Effect if the decision was planned.
func change(c *raftstate.Command, was, is *raftstate.Assignment) Detail {
	cause, evacuation := classify(c)
	d := Detail{Mark: MarkChange, Reason: raftstate.ShortReason(strings.TrimPrefix(c.Reason, evacuationPrefix)), Process: was.Primary.String(), To: is.Primary.Host}
	handover := c.Planned || strings.HasSuffix(c.ID, "-h") // before level 5, only its ID shows it
	switch {
	case !was.Runs() || is.Desired != raftstate.DesiredRunning:
	case c.Kind == raftstate.Switchover && evacuation:
		d.Effect, d.Reported = Evacuated, true
	case c.Kind == raftstate.Promote, c.Kind == raftstate.Surrender && (evacuation || !handover):
		if d.Effect, d.Reported = Continued, c.Kind == raftstate.Surrender; was.Mirrored {
			d.Effect = Restarted
		}
		if was.Mirrored && !d.Reported && cause != raftstate.CauseStreamEnded {
			d.DelayMS = was.Spec.RestartDelay().Milliseconds()
		}
	case c.Kind == raftstate.Start:
		d.Effect, d.Rewound, d.Reason = Restarted, is.Rewound == is.Term, ""
	case c.Kind == raftstate.GoSolo && was.Mode == raftstate.Protected:
		d.Effect, d.Process = ReplicaLost, was.Replica.String()
	}
	if d.Reported {
		d.Cause = cause
	}
	return d
}

// recovered reports whether a guest has the protection that it is configured for, or needs none.
func recovered(a *raftstate.Assignment) bool {
	if !a.Runs() {
		return a.Desired != raftstate.DesiredRunning
	}
	return len(a.Spec.Hosts) < 2 || a.Mode == raftstate.Protected && (!a.Mirrored || a.Spec.Mode == raftstate.Mirror)
}
