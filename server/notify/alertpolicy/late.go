package alertpolicy

import (
	"cmp"
	"maps"
	"reflect"
	"slices"
	"time"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

// Late describes one address of a receiver that missed a message which other addresses got: the mail server deferred or
// refused it, or time ran out. Older versions ignore it, and try the address with the next message.
type Late struct {
	// Since is when the first missed message was sent. At is the last attempt, or 0. Both are in Unix seconds.
	Since int64 `json:"since"`
	At    int64 `json:"at,omitempty"`
	// Text is the server's reply. Refused is true if the rejection is permanent.
	Text    string `json:"text,omitempty"`
	Refused bool   `json:"refused,omitempty"`
	// New and Over are the keys of the alarms whose beginning or end the address missed, at most maxLateKeys of each.
	// Further new alarms are sent as still open, and OverToo counts further cleared ones.
	New     []uint32 `json:"new,omitempty"`
	Over    []uint32 `json:"over,omitempty"`
	OverToo int      `json:"over_too,omitempty"`
}

// Miss is an address that a message has not reached.
type Miss struct {
	Address int // index in the receiver's list
	Tried   bool
	Refused bool
	Text    string
}

const (
	maxLateKeys = 8
	maxLateText = 80
	// A deferred address is retried after half the time that it has been deferred, because greylisting accepts it after
	// some minutes. A refused address is retried with each message to the others, and after refusedRetryDelay.
	minRetryDelay, maxRetryDelay, refusedRetryDelay = time.Minute, 15 * time.Minute, time.Hour
	// lateAlarmAfter is how long an address may be deferred before an alarm is raised.
	lateAlarmAfter = 10 * time.Minute
)

// Missed returns the record after a message to all addresses failed to reach some of them.
func (r Record) Missed(m Message, at int64, misses []Miss) Record {
	r = r.clone()
	late := map[int]Late{}
	for i, l := range r.Late {
		// The message listed all active alarms. Alarms that cleared earlier, or were briefly absent, are still owed.
		away := slices.DeleteFunc(slices.Clone(l.New), func(k uint32) bool {
			_, open := r.sent[k]
			return !open || m.has(k)
		})
		if len(away)+len(l.Over)+l.OverToo > 0 {
			late[i] = Late{Since: at, New: away, Over: l.Over, OverToo: l.OverToo}
		}
	}
	for _, miss := range misses {
		l, again := r.Late[miss.Address]
		if !again {
			l.Since = at
		}
		l.New, l.Over = slices.Clone(l.New), slices.Clone(l.Over)
		m := l.missedIncidents(m)
		for _, a := range m.Over {
			l.ends(key(a.ID))
		}
		l.OverToo += m.OverToo
		for _, a := range m.New {
			l.begins(key(a.ID))
		}
		l.New = slices.DeleteFunc(l.New, func(k uint32) bool { // some cleared alarms have no known text
			_, open := r.sent[k]
			return !open
		})
		if l = l.tried(miss, at); l.Refused || len(l.New)+len(l.Over)+l.OverToo > 0 {
			late[miss.Address] = l // a refused address is kept until a message reaches it
		}
	}
	r.Late = late
	return r
}

// has reports whether the message lists the alarm as active.
func (m *Message) has(k uint32) bool {
	is := func(a alarms.Alarm) bool { return key(a.ID) == k }
	return slices.ContainsFunc(m.New, is) || slices.ContainsFunc(m.Still, is)
}

func (l *Late) begins(k uint32) {
	if i := slices.Index(l.Over, k); i >= 0 { // the address missed its end, so the two cancel
		l.Over = slices.Delete(l.Over, i, i+1)
	} else if !slices.Contains(l.New, k) && len(l.New) < maxLateKeys {
		l.New = append(l.New, k)
	}
}

func (l *Late) ends(k uint32) {
	if i := slices.Index(l.New, k); i >= 0 { // the address missed its beginning, so the two cancel
		l.New = slices.Delete(l.New, i, i+1)
	} else if len(l.Over) < maxLateKeys {
		l.Over = append(l.Over, k)
	} else {
		l.OverToo++
	}
}

func (l Late) tried(miss Miss, at int64) Late {
	if miss.Tried {
		l.At, l.Refused, l.Text = at, miss.Refused, textfmt.Short(miss.Text, maxLateText)
	}
	return l
}

// due reports whether it is time to retry the address.
func (l Late) due(at time.Time, r Record) bool {
	pause := min(max(time.Duration(l.At-l.Since)*time.Second/2, minRetryDelay), maxRetryDelay)
	if l.Refused {
		pause = refusedRetryDelay
	}
	return l.At == 0 || at.Sub(time.Unix(l.At, 0)) >= pause
}

// Retry returns addresses that are due for a retry, and the message that they missed. All returned addresses missed the
// same; others follow in later calls.
func (w *Watch) Retry(at time.Time, sub Subscription, r Record) (addresses []int, m Message) {
	if !sub.Open || w.observed == nil {
		return nil, m
	}
	// Oldest attempt first, so that an address on which the server hangs does not starve the others.
	line := slices.SortedFunc(maps.Keys(r.Late), func(a, b int) int { return cmp.Or(cmp.Compare(r.Late[a].At, r.Late[b].At), cmp.Compare(a, b)) })
	for _, i := range line {
		l := r.Late[i]
		if !l.due(at, r) {
			continue
		}
		if len(addresses) == 0 {
			if m = w.missing(sub, r, l); m.Reminder() {
				continue
			}
		} else if first := r.Late[addresses[0]]; !slices.Equal(l.New, first.New) || !slices.Equal(l.Over, first.Over) || l.OverToo != first.OverToo {
			continue
		}
		addresses = append(addresses, i)
	}
	if len(addresses) == 0 {
		return nil, Message{}
	}
	return addresses, m
}

// missing returns the message that an address has missed.
func (w *Watch) missing(sub Subscription, r Record, l Late) (m Message) {
	for _, k := range l.New {
		if s := w.observed[k]; s != nil && s.cleared.IsZero() {
			m.New = append(m.New, s.alarm)
		}
	}
	m.OverToo = l.OverToo
	for _, k := range l.Over {
		if s := w.observed[k]; s != nil {
			m.Over = append(m.Over, s.alarm)
		} else if i, known := w.incidents[k]; !known {
			m.OverToo++
		} else if a, _ := sub.Incident(i.Incident); i.Open() {
			m.New = append(m.New, a)
		} else {
			m.Over = append(m.Over, a)
		}
	}
	if !m.Reminder() {
		m.Still = w.stillActive(sub, r, m.New)
	}
	alarms.Sort(m.New)
	alarms.Sort(m.Over)
	alarms.Sort(m.Still)
	return m
}

// Retried returns the record after a message from Retry was sent to addresses, with the given misses.
func (r Record) Retried(addresses []int, m Message, at int64, misses []Miss) Record {
	r = r.clone()
	for _, i := range addresses {
		l, exists := r.Late[i]
		if !exists {
			continue
		}
		if k := slices.IndexFunc(misses, func(miss Miss) bool { return miss.Address == i }); k >= 0 {
			r.Late[i] = l.tried(misses[k], at)
			continue
		}
		// An alarm that was absent just then is sent if it returns.
		l.New = slices.DeleteFunc(slices.Clone(l.New), m.has)
		if len(l.New) == 0 {
			delete(r.Late, i)
			continue
		}
		l.At, l.Since, l.Text, l.Refused, l.Over, l.OverToo = at, at, "", false, nil, 0
		r.Late[i] = l
	}
	return r
}

// Unreached returns the addresses whose delivery failures warrant an alarm.
func (r Record) Unreached() (all map[int]Late) {
	all = map[int]Late{}
	for i, l := range r.Late {
		if l.Refused || l.At-l.Since >= int64(lateAlarmAfter/time.Second) {
			all[i] = l
		}
	}
	return all
}

// mergeLate is a three-way merge of the late addresses.
func mergeLate(shared, base, mine map[int]Late) map[int]Late {
	m := maps.Clone(shared)
	if m == nil {
		m = map[int]Late{}
	}
	for i, l := range mine {
		theirs, exists := shared[i]
		before := base[i]
		switch {
		case reflect.DeepEqual(l, before): // nothing new
		case !exists || reflect.DeepEqual(theirs, before):
			m[i] = l
		default: // both sides changed it: take the union of New
			for _, k := range l.New {
				if !slices.Contains(theirs.New, k) && len(theirs.New) < maxLateKeys {
					theirs.New = append(slices.Clip(theirs.New), k)
				}
			}
			m[i] = theirs
		}
	}
	for i, before := range base {
		if _, still := mine[i]; !still && reflect.DeepEqual(shared[i], before) {
			delete(m, i)
		}
	}
	return m
}
