// Package alertpolicy decides what a receiver is told of alarms, when, and by which member. It is pure: a look at the alarms and the receiver's
// record go in, a message and the next record come out.
//
// Invariants. Whoever was told of an alarm is told that it is over. What was over before anybody was told of it is not told, unless it is an
// incident. Each message has everything that there is to tell, so that there are few of them.
package alertpolicy

import (
	"slices"
	"time"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/incident"
)

const (
	// An alarm is told once none of its severity has come for settle, or after three times as long: what breaks together is told together. For a
	// program each alarm is told once it has lasted for blink.
	settleAct     = 10 * time.Second
	settleCareful = time.Minute
	blink         = 3 * time.Second
	// An alarm is over once it was away for calm; for twice as long with each time that it has come back within steady, calmMax at most.
	calm, calmMax = time.Minute, 16 * time.Minute
	steady        = time.Hour
	// People get messages at least gapLeast apart. While there is always something to tell the gap doubles, up to gapMost, and gapAct where
	// somebody has to come, or has no reason to any more.
	gapLeast, gapMost, gapAct = time.Minute, 16 * time.Minute, 2 * time.Minute
	// atOnceMost is how many new alarms a message to a program has at most, and how many that are over. Some need a packet and an answer for
	// each: if time runs out in the middle, all of them are told once more. What is left comes with the next look.
	atOnceMost = 100
	// busy gaps without a message end that.
	busy = 3
	// usualCareful is how often people are reminded, at most, where nothing has to be done at once.
	usualCareful = 24 * time.Hour
)

// Subscription are what a receiver wants.
type Subscription struct {
	Wants func(*alarms.Alarm) bool
	// Open reports whether the receiver may be disturbed now.
	Open bool
	// After is how long an alarm has to go without an acknowledgement before the receiver is told of it.
	After time.Duration
	// Remind is how often the receiver is reminded of what nobody has acknowledged; 0: never.
	Remind time.Duration
	// AtOnce wants each alarm as soon as it is there, whatever else may come: for programs.
	AtOnce bool
	// Incident returns an incident as the receiver gets it, and false if it does not want it.
	Incident func(incident.Incident) (alarms.Alarm, bool)
	// Created is when the receiver was added or changed. Of earlier incidents it gets only the unacknowledged ones.
	Created time.Time
}

// Message is what a receiver is told.
type Message struct {
	New   []alarms.Alarm // that the receiver has not heard of, or only that they can wait
	Over  []alarms.Alarm
	Still []alarms.Alarm // that the receiver has heard of before
	// OverToo is how many more are over that nobody has the words of any more.
	OverToo int
}

// Empty reports that there is nothing to tell.
func (m *Message) Empty() bool { return len(m.New)+len(m.Over)+len(m.Still)+m.OverToo == 0 }

// Reminder reports that it has nothing new.
func (m *Message) Reminder() bool { return len(m.New)+len(m.Over)+m.OverToo == 0 }

// sight is what a member has seen of one alarm.
type sight struct {
	alarm alarms.Alarm
	came  time.Time // the last time, or when it became urgent
	gone  time.Time // zero: it is there
	times int       // that it has come, until it has stayed as it is for steady
}

// Watch is what a member has seen of all alarms. Its zero value has seen nothing.
type Watch struct {
	begun     time.Time
	sights    map[uint32]*sight
	incidents map[uint32]watchedIncident
}

// Look tells of all alarms that there are at a time.
func (w *Watch) Look(at time.Time, all []alarms.Alarm) {
	if w.sights == nil {
		w.begun, w.sights = at, map[uint32]*sight{}
	}
	here := make(map[uint32]bool, len(all))
	for _, a := range all {
		k := key(a.ID)
		here[k] = true
		s := w.sights[k]
		if s == nil {
			s = &sight{came: at, times: 1}
			w.sights[k] = s
		}
		if !s.gone.IsZero() {
			s.came, s.gone, s.times = at, time.Time{}, s.times+1
		}
		if a.Severity.IsWorse(s.alarm.Severity) {
			s.came = at
		}
		if at.Sub(s.came) >= steady {
			s.times = 1
		}
		s.alarm = a
	}
	for k, s := range w.sights {
		switch {
		case here[k]:
		case s.gone.IsZero():
			s.gone = at
		case at.Sub(s.gone) >= steady:
			delete(w.sights, k)
		}
	}
}

// isOver reports that an alarm which a receiver was told of has gone for good, as far as anybody can know.
func (w *Watch) isOver(k uint32, at time.Time) bool {
	s := w.sights[k]
	if s == nil {
		return at.Sub(w.begun) >= calm
	}
	return !s.gone.IsZero() && at.Sub(s.gone) >= min(calm<<min(s.times-1, 10), calmMax)
}

// Decide says what a receiver has to be told at the time of the last look, and the record once that is delivered.
func (w *Watch) Decide(at time.Time, wish Subscription, r Record) (Message, Record) {
	var m Message
	if !wish.Open || w.sights == nil {
		return m, r
	}
	incidents, due := w.unsentIncidents(at, wish, r)
	m.New = w.news(at, wish, r, due)
	since := at.Sub(time.Unix(r.At, 0))
	gap := time.Duration(r.Gap) * time.Second
	urgent := due || slices.ContainsFunc(m.New, isUrgent)
	for k, a := range r.told { // whoever has got up waits for the end, too
		urgent = urgent || a.Severity == alarms.Act && w.isOver(k, at)
	}
	if urgent {
		gap = min(gap, gapAct)
	}
	if !wish.AtOnce && since >= 0 && since < gap {
		return Message{}, r
	}
	var nameless []uint32
	for k, a := range r.told {
		if !w.isOver(k, at) {
			continue
		}
		if s := w.sights[k]; s != nil {
			a = s.alarm
		}
		if a.ID == "" {
			nameless = append(nameless, k)
		} else {
			m.Over = append(m.Over, a)
		}
	}
	m.OverToo = len(nameless)
	alarms.Sort(m.New)
	alarms.Sort(m.Over)
	if wish.AtOnce {
		m.New, m.Over = m.New[:min(len(m.New), atOnceMost)], m.Over[:min(len(m.Over), atOnceMost)]
	}
	switch news := due || !m.Reminder(); {
	case news && !wish.AtOnce:
		m.Still = w.still(wish, r, m.New)
	case !news && wish.Remind > 0 && r.At > 0 && since >= wish.Remind:
		m.Still = w.still(wish, r, nil)
		open := slices.ContainsFunc(m.Still, func(a alarms.Alarm) bool { return a.Acknowledged == nil })
		if !open || !slices.ContainsFunc(m.Still, isUrgent) && since < usualCareful {
			return Message{}, r
		}
	}
	if m.Empty() && !due {
		return m, r
	}
	alarms.Sort(m.Still)
	next := r.clone()
	for _, k := range nameless {
		delete(next.told, k)
	}
	for _, a := range m.Over {
		delete(next.told, key(a.ID))
	}
	for _, a := range m.New {
		next.told[key(a.ID)] = a
	}
	next.Incidents = w.sentIncidents(r.Incidents, incidents)
	m.New, m.Over = append(incidents.New, m.New...), append(incidents.Over, m.Over...)
	next.Gap = int64(gapLeast / time.Second)
	if r.Gap > 0 && since >= 0 && since < busy*time.Duration(r.Gap)*time.Second {
		next.Gap = min(2*r.Gap, int64(gapMost/time.Second))
	}
	return m, next
}

// news are the alarms that the receiver has to hear of now. due says that a message is sent anyway.
func (w *Watch) news(at time.Time, wish Subscription, r Record, due bool) (news []alarms.Alarm) {
	type wait struct{ newest, oldest time.Duration }
	waits := map[alarms.Severity]wait{}
	for k, s := range w.sights {
		if told, is := r.told[k]; is && !s.alarm.Severity.IsWorse(told.Severity) || !s.gone.IsZero() || silenced(s.alarm) || !wish.Wants(&s.alarm) {
			continue
		}
		lasts := at.Sub(s.came)
		// A member that has just started has seen nothing for long, and the alarm may be old.
		if wish.After > 0 && max(lasts, age(at, s.alarm)) < wish.After {
			continue
		}
		v, ok := waits[s.alarm.Severity]
		if !ok || lasts < v.newest {
			v.newest = lasts
		}
		v.oldest = max(v.oldest, lasts)
		waits[s.alarm.Severity] = v
		if lasts >= blink && wish.AtOnce || lasts >= settleAct {
			news = append(news, s.alarm)
		}
	}
	due = due || wish.AtOnce
	for severity, v := range waits {
		settle := settleCareful
		if severity == alarms.Act {
			settle = settleAct
		}
		due = due || v.newest >= settle || v.oldest >= 3*settle
	}
	if !due {
		return nil
	}
	return news
}

// silenced reports whether an acknowledgement keeps an alarm from being sent. An intruder must not hide a reduced retention that way.
func silenced(a alarms.Alarm) bool { return a.Acknowledged != nil && a.Code != alarms.RetentionReduced }

func age(at time.Time, a alarms.Alarm) time.Duration {
	if a.Since.IsZero() {
		return 0
	}
	return at.Sub(a.Since)
}

// still are the alarms that the receiver has heard of and that go on, but for those that are told as new.
func (w *Watch) still(wish Subscription, r Record, news []alarms.Alarm) (still []alarms.Alarm) {
	again := make(map[uint32]bool, len(news))
	for _, a := range news {
		again[key(a.ID)] = true
	}
	for k := range r.told {
		if again[k] {
			continue
		}
		if s := w.sights[k]; s != nil && s.gone.IsZero() && wish.Wants(&s.alarm) {
			still = append(still, s.alarm)
		}
	}
	return still
}

func isUrgent(a alarms.Alarm) bool { return a.Severity == alarms.Act && a.Acknowledged == nil }
