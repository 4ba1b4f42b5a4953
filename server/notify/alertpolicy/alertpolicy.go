// Package alertpolicy decides which alarms a receiver is sent, when, and by which member. It is pure: it maps the
// observed alarms and the receiver's record to a message and the next record.
//
// A receiver that was sent an alarm is also sent its end. An alarm that clears before it was sent is dropped, unless it
// is an incident. Each message includes everything that is pending, to keep messages few.
package alertpolicy

import (
	"slices"
	"time"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/incident"
)

const (
	// An alarm is sent once no new alarm of its severity has appeared for the settle time, or after three times as
	// long, so that related alarms share a message. Automated receivers get each alarm once it has lasted for debounce.
	settleCritical = 10 * time.Second
	settleWarning  = time.Minute
	debounce       = 3 * time.Second
	// An alarm is over once it has been absent for clearDelay. The delay doubles, up to maxClearDelay, each time the
	// alarm returns within flapWindow.
	clearDelay, maxClearDelay = time.Minute, 16 * time.Minute
	flapWindow                = time.Hour
	// Messages to people are at least minGap apart. While there is always something to send, the gap doubles up to
	// maxGap, or up to maxUrgentGap if a critical alarm begins or ends.
	minGap, maxGap, maxUrgentGap = time.Minute, 16 * time.Minute, 2 * time.Minute
	// maxImmediateBatch limits the new alarms, and separately the cleared ones, in a message to an automated receiver.
	// Some protocols need a round trip for each alarm, and after a timeout all are sent again. The rest follows with
	// the next poll.
	maxImmediateBatch = 100
	// The gap is reset after gapResetFactor gaps without a message.
	gapResetFactor = 3
	// warningReminder is the minimum interval between reminders if nothing is urgent.
	warningReminder = 24 * time.Hour
)

// Subscription describes what a receiver wants.
type Subscription struct {
	Wants func(*alarms.Alarm) bool
	// Open is true if the receiver may be notified now.
	Open bool
	// After is how long an alarm must remain unacknowledged before it is sent.
	After time.Duration
	// Remind is the interval between reminders of unacknowledged alarms; 0 means never.
	Remind time.Duration
	// AtOnce sends each alarm without waiting for related ones. It is for automated receivers.
	AtOnce bool
	// Incident returns an incident as the receiver gets it, and false if it does not want it.
	Incident func(incident.Incident) (alarms.Alarm, bool)
	// Created is when the receiver was added or changed. Of earlier incidents it gets only the unacknowledged ones.
	Created time.Time
}

// Message is the content of a notification.
type Message struct {
	New   []alarms.Alarm // not sent before, or only with a lower severity
	Over  []alarms.Alarm
	Still []alarms.Alarm // sent before and still active
	// OverToo counts further cleared alarms whose text is no longer known.
	OverToo int
}

// Empty reports whether there is nothing to send.
func (m *Message) Empty() bool { return len(m.New)+len(m.Over)+len(m.Still)+m.OverToo == 0 }

// Reminder reports whether the message has nothing new.
func (m *Message) Reminder() bool { return len(m.New)+len(m.Over)+m.OverToo == 0 }

// observation is what a member has observed of one alarm.
type observation struct {
	alarm   alarms.Alarm
	raised  time.Time // when it last appeared or became more severe
	cleared time.Time // zero while it is active
	flaps   int       // appearances; reset after flapWindow without a change
}

// Watch holds a member's observations of all alarms. The zero value is ready to use.
type Watch struct {
	begun     time.Time
	observed  map[uint32]*observation
	incidents map[uint32]watchedIncident
	silent    map[string]bool // members that do not respond
}

// Observe records all alarms that are active at a time.
func (w *Watch) Observe(at time.Time, all []alarms.Alarm) {
	if w.observed == nil {
		w.begun, w.observed = at, map[uint32]*observation{}
	}
	active := make(map[uint32]bool, len(all))
	w.silent = map[string]bool{}
	for _, a := range all {
		if a.Code == alarms.VoterSilent || a.Code == alarms.StandbySilent {
			w.silent[a.Host] = true
		}
		k := key(a.ID)
		active[k] = true
		s := w.observed[k]
		if s == nil {
			s = &observation{raised: at, flaps: 1}
			w.observed[k] = s
		}
		if !s.cleared.IsZero() {
			s.raised, s.cleared, s.flaps = at, time.Time{}, s.flaps+1
		}
		if a.Severity.IsWorse(s.alarm.Severity) {
			s.raised = at
		}
		if at.Sub(s.raised) >= flapWindow {
			s.flaps = 1
		}
		s.alarm = a
	}
	for k, s := range w.observed {
		switch {
		case active[k]:
		case s.cleared.IsZero(), w.isUnknown(s.alarm):
			s.cleared = at
		case at.Sub(s.cleared) >= flapWindow:
			delete(w.observed, k)
		}
	}
}

// knownWithoutHost are the alarms about a member whose end the others can see while it is silent.
var knownWithoutHost = []string{
	alarms.VoterSilent, alarms.StandbySilent, alarms.HostShuttingDown, alarms.HostQuarantined, alarms.HostInMaintenance, alarms.MaintenanceLate, alarms.FenceFailed, alarms.FenceSilent,
}

// isUnknown reports whether an alarm is absent only because the member that reported it is silent.
func (w *Watch) isUnknown(a alarms.Alarm) bool {
	return a.Guest == "" && w.silent[a.Host] && !slices.Contains(knownWithoutHost, a.Code)
}

// isOver reports whether an alarm that was sent has been absent for its clearing delay.
func (w *Watch) isOver(k uint32, sent alarms.Alarm, at time.Time) bool {
	s := w.observed[k]
	if s == nil {
		return at.Sub(w.begun) >= clearDelay && !w.isUnknown(sent)
	}
	return !s.cleared.IsZero() && at.Sub(s.cleared) >= min(clearDelay<<min(s.flaps-1, 10), maxClearDelay)
}

// Decide returns the message due to a receiver at the time of the last observation, and the record after its delivery.
func (w *Watch) Decide(at time.Time, sub Subscription, r Record) (Message, Record) {
	var m Message
	if !sub.Open || w.observed == nil {
		return m, r
	}
	incidents, due := w.unsentIncidents(at, sub, r)
	m.New = w.newAlarms(at, sub, r, due)
	since := at.Sub(time.Unix(r.At, 0))
	gap := time.Duration(r.Gap) * time.Second
	urgent := due || slices.ContainsFunc(m.New, isUrgent)
	for k, a := range r.sent { // the end of a critical alarm is urgent too
		urgent = urgent || a.Severity == alarms.Critical && w.isOver(k, a, at)
	}
	if urgent {
		gap = min(gap, maxUrgentGap)
	}
	if !sub.AtOnce && since >= 0 && since < gap {
		return Message{}, r
	}
	var keyOnly []uint32
	for k, a := range r.sent {
		if !w.isOver(k, a, at) {
			continue
		}
		if s := w.observed[k]; s != nil {
			a = s.alarm
		}
		if a.ID == "" {
			keyOnly = append(keyOnly, k)
		} else {
			m.Over = append(m.Over, a)
		}
	}
	m.OverToo = len(keyOnly)
	alarms.Sort(m.New)
	alarms.Sort(m.Over)
	if sub.AtOnce {
		m.New, m.Over = m.New[:min(len(m.New), maxImmediateBatch)], m.Over[:min(len(m.Over), maxImmediateBatch)]
	}
	switch news := due || !m.Reminder(); {
	case news && !sub.AtOnce:
		m.Still = w.stillActive(sub, r, m.New)
	case !news && sub.Remind > 0 && r.At > 0 && since >= sub.Remind:
		m.Still = w.stillActive(sub, r, nil)
		open := slices.ContainsFunc(m.Still, func(a alarms.Alarm) bool { return a.Acknowledged == nil })
		if !open || !slices.ContainsFunc(m.Still, isUrgent) && since < warningReminder {
			return Message{}, r
		}
	}
	if m.Empty() && !due {
		return m, r
	}
	alarms.Sort(m.Still)
	next := r.clone()
	for _, k := range keyOnly {
		delete(next.sent, k)
	}
	for _, a := range m.Over {
		delete(next.sent, key(a.ID))
	}
	for _, a := range m.New {
		next.sent[key(a.ID)] = a
	}
	next.Incidents = w.sentIncidents(r.Incidents, incidents)
	m.New, m.Over = append(incidents.New, m.New...), append(incidents.Over, m.Over...)
	next.Gap = int64(minGap / time.Second)
	if r.Gap > 0 && since >= 0 && since < gapResetFactor*time.Duration(r.Gap)*time.Second {
		next.Gap = min(2*r.Gap, int64(maxGap/time.Second))
	}
	return m, next
}

// newAlarms returns the alarms to send now. due is true if a message is sent anyway.
func (w *Watch) newAlarms(at time.Time, sub Subscription, r Record, due bool) (news []alarms.Alarm) {
	type wait struct{ newest, oldest time.Duration }
	waits := map[alarms.Severity]wait{}
	for k, s := range w.observed {
		if sent, is := r.sent[k]; is && !s.alarm.Severity.IsWorse(sent.Severity) || !s.cleared.IsZero() || silenced(s.alarm) || !sub.Wants(&s.alarm) {
			continue
		}
		lasts := at.Sub(s.raised)
		// A member that just started has observed the alarm only briefly, though it may be old.
		if sub.After > 0 && max(lasts, age(at, s.alarm)) < sub.After {
			continue
		}
		v, ok := waits[s.alarm.Severity]
		if !ok || lasts < v.newest {
			v.newest = lasts
		}
		v.oldest = max(v.oldest, lasts)
		waits[s.alarm.Severity] = v
		if lasts >= debounce && sub.AtOnce || lasts >= settleCritical {
			news = append(news, s.alarm)
		}
	}
	due = due || sub.AtOnce
	for severity, v := range waits {
		settle := settleWarning
		if severity == alarms.Critical {
			settle = settleCritical
		}
		due = due || v.newest >= settle || v.oldest >= 3*settle
	}
	if !due {
		return nil
	}
	return news
}

// silenced reports whether an acknowledgement keeps an alarm from being sent. An intruder must not hide a reduced
// retention that way.
func silenced(a alarms.Alarm) bool { return a.Acknowledged != nil && a.Code != alarms.RetentionReduced }

func age(at time.Time, a alarms.Alarm) time.Duration {
	if a.Since.IsZero() {
		return 0
	}
	return at.Sub(a.Since)
}

// stillActive returns the alarms that were sent before and are still active, except those in news.
func (w *Watch) stillActive(sub Subscription, r Record, news []alarms.Alarm) (still []alarms.Alarm) {
	again := make(map[uint32]bool, len(news))
	for _, a := range news {
		again[key(a.ID)] = true
	}
	for k := range r.sent {
		if again[k] {
			continue
		}
		if s := w.observed[k]; s != nil && s.cleared.IsZero() && sub.Wants(&s.alarm) {
			still = append(still, s.alarm)
		}
	}
	return still
}

func isUrgent(a alarms.Alarm) bool { return a.Severity == alarms.Critical && a.Acknowledged == nil }
