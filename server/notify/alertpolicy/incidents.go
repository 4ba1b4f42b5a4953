package alertpolicy

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"
	"time"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/incident"
)

const (
	// An incident is delayed until its other guests and its cause are known. For people it also waits for the resulting
	// alarms.
	incidentSettle, incidentSettlePeople = 10 * time.Second, 30 * time.Second
	// recurringGap is how long after any message a recurring incident causes another.
	recurringGap = 15 * time.Minute
	// Only the newest maxIncidents are delivered, and for incidentExpiry. A record remembers a few more.
	maxIncidents, maxRemembered = 200, 256
	incidentExpiry              = 7 * 24 * time.Hour
)

// watchedIncident is an incident with the times at which this member first saw it, and last saw it open or changed.
type watchedIncident struct {
	incident.Incident
	firstSeen, active time.Time
}

// ObserveIncidents records all incidents, given newest first.
func (w *Watch) ObserveIncidents(at time.Time, all []incident.Incident) {
	known := w.incidents
	w.incidents = map[uint32]watchedIncident{}
	for _, i := range all[:min(len(all), maxIncidents)] {
		s, seen := known[key(i.ID)]
		if !seen {
			s.firstSeen = at
		}
		if i.Open() || i.Revision() != s.Revision() {
			s.active = at
		}
		s.Incident = i
		w.incidents[key(i.ID)] = s
	}
}

// keys returns the keys that a record holds once the incident's beginning, or the end of its revision, was delivered.
// An incident begins again when it becomes urgent or another guest crashes.
func (s *watchedIncident) keys() (begun, ended uint32) {
	crashed := 0
	if s.Cause == incident.GuestCrash {
		crashed = len(s.Effects)
	}
	return key(fmt.Sprint(s.ID, s.Severity(), crashed)), key(fmt.Sprint(s.ID, "/", s.Revision()))
}

// recorded returns when the incident was last extended. After an outage, that is long after it began.
func (s *watchedIncident) recorded() time.Time {
	if len(s.Effects) > 0 && s.Effects[len(s.Effects)-1].At.After(s.At) {
		return s.Effects[len(s.Effects)-1].At
	}
	return s.At
}

// unsentIncidents returns the incidents that a receiver lacks, and whether they are due. If not, they only join a
// message that is sent anyway.
func (w *Watch) unsentIncidents(at time.Time, sub Subscription, r Record) (m Message, due bool) {
	settle := incidentSettlePeople
	if sub.AtOnce {
		settle = incidentSettle
	}
	since := at.Sub(time.Unix(r.At, 0))
	for _, s := range w.incidents {
		begun, ended := s.keys()
		if r.Incidents.has(ended) && !r.Incidents.has(begun) { // a member that was cut off may have sent it again
			continue
		}
		a, wanted := sub.Incident(s.Incident)
		batched := s.Recurring && since >= 0 && since < recurringGap
		switch {
		case !wanted:
		case r.Incidents.has(begun):
			if quiet := at.Sub(s.active); quiet >= incidentSettle {
				m.Over, due = append(m.Over, a), due || !batched && quiet >= clearDelay+settle // by then its alarms have cleared
			}
		case at.Sub(s.recorded()) > incidentExpiry, at.Sub(s.firstSeen) < incidentSettle && sub.AtOnce:
		case s.Acknowledged != nil && (sub.After > 0 || s.At.Before(sub.Created)), sub.After > 0 && at.Sub(s.At) < sub.After:
		default:
			m.New, due = append(m.New, a), due || !batched && at.Sub(s.firstSeen) >= settle
		}
	}
	alarms.Sort(m.New)
	alarms.Sort(m.Over)
	return m, due
}

// sentIncidents returns the record's incident keys after m is delivered.
func (w *Watch) sentIncidents(set keySet, m Message) keySet {
	keys := set.list()
	for _, a := range m.New {
		s := w.incidents[key(a.ID)]
		begun, _ := s.keys()
		keys = append(keys, begun)
	}
	for _, a := range m.Over {
		s := w.incidents[key(a.ID)]
		begun, ended := s.keys()
		keys = append(slices.DeleteFunc(keys, func(k uint32) bool { return k == begun || k == ended }), ended)
	}
	// Keys of unknown incidents are dropped first, but only for lack of space: this member may lack a log.
	current := map[uint32]int{}
	for _, s := range w.incidents {
		begun, ended := s.keys()
		current[begun], current[ended] = 1, 1
	}
	slices.SortStableFunc(keys, func(a, b uint32) int { return current[a] - current[b] })
	return newKeySet(keys)
}

// keySet has four bytes for each key, the least important first. It is never changed in place.
type keySet []byte

func newKeySet(keys []uint32) (s keySet) {
	for _, k := range keys[max(0, len(keys)-maxRemembered):] {
		s = binary.BigEndian.AppendUint32(s, k)
	}
	return s
}

func (s keySet) list() (keys []uint32) {
	for ; len(s) >= 4; s = s[4:] {
		keys = append(keys, binary.BigEndian.Uint32(s))
	}
	return keys
}

func (s keySet) has(k uint32) bool {
	for ; len(s) >= 4; s = s[4:] {
		if binary.BigEndian.Uint32(s) == k {
			return true
		}
	}
	return false
}

// merge applies the changes from base to mine.
func (s keySet) merge(base, mine keySet) keySet {
	if bytes.Equal(s, base) {
		return mine
	}
	kept := slices.DeleteFunc(s.list(), func(k uint32) bool { return base.has(k) && !mine.has(k) })
	return newKeySet(append(kept, slices.DeleteFunc(mine.list(), func(k uint32) bool { return base.has(k) || s.has(k) })...))
}

// missedIncidents lists the incidents of a message in Over, whose keys stay until they are delivered. It returns the
// rest of the message.
func (l *Late) missedIncidents(m Message) Message {
	missed := func(a alarms.Alarm) bool {
		if a.Code == alarms.Incident && !slices.Contains(l.Over, key(a.ID)) {
			l.ends(key(a.ID))
		}
		return a.Code == alarms.Incident
	}
	m.New, m.Over = slices.DeleteFunc(slices.Clone(m.New), missed), slices.DeleteFunc(slices.Clone(m.Over), missed)
	return m
}
