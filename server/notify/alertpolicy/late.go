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

// Late is what is known of one address of a receiver that lacks something which others of its addresses have got: a mail server has put it off
// or refused it, or there was no time for it. Versions that know nothing of this leave it out, and try the address with the next message.
type Late struct {
	// Since is when the first message was sent that it lacks, and At the last attempt to reach it; 0: there was none. Both are in Unix seconds.
	Since int64 `json:"since"`
	At    int64 `json:"at,omitempty"`
	// Text is what the server has said, and Refused that it will say so again.
	Text    string `json:"text,omitempty"`
	Refused bool   `json:"refused,omitempty"`
	// New and Over are the alarms, as a record numbers them, of whose beginning and end the address has not heard. At most lateKeys of each are
	// listed: further new ones are told among those that are still open, and OverToo is the number of further ones that are over.
	New     []uint32 `json:"new,omitempty"`
	Over    []uint32 `json:"over,omitempty"`
	OverToo int      `json:"over_too,omitempty"`
}

// Miss is an address that a message has not reached.
type Miss struct {
	Address int // its place in the receiver's list
	Tried   bool
	Refused bool
	Text    string
}

const (
	lateKeys    = 8
	lateTextMax = 80
	// An address that was put off is tried again after half of the time since when it is so: lists of unknown senders let it through after some
	// minutes. One that was refused is tried with each message to the others, and now and then.
	againLeast, againMost, againRefused = time.Minute, 15 * time.Minute, time.Hour
	// lateTold is how long an address is put off until somebody has to know.
	lateTold = 10 * time.Minute
)

// Missed is the record after a message that was sent to all addresses and has not reached some of them.
func (r Record) Missed(m Message, at int64, misses []Miss) Record {
	r = r.clone()
	late := map[int]Late{}
	for i, l := range r.Late {
		// The message has listed all that is open. What was over before it is still to be told, and what was away for a moment.
		away := slices.DeleteFunc(slices.Clone(l.New), func(k uint32) bool {
			_, open := r.told[k]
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
		l.New = slices.DeleteFunc(l.New, func(k uint32) bool { // of some that are over nobody has the words
			_, open := r.told[k]
			return !open
		})
		if l = l.tried(miss, at); l.Refused || len(l.New)+len(l.Over)+l.OverToo > 0 {
			late[miss.Address] = l // one that is refused stays known, until a message arrives there
		}
	}
	r.Late = late
	return r
}

// has reports that a message tells of an alarm that is open.
func (m *Message) has(k uint32) bool {
	is := func(a alarms.Alarm) bool { return key(a.ID) == k }
	return slices.ContainsFunc(m.New, is) || slices.ContainsFunc(m.Still, is)
}

func (l *Late) begins(k uint32) {
	if i := slices.Index(l.Over, k); i >= 0 { // it has not heard that it was over meanwhile
		l.Over = slices.Delete(l.Over, i, i+1)
	} else if !slices.Contains(l.New, k) && len(l.New) < lateKeys {
		l.New = append(l.New, k)
	}
}

func (l *Late) ends(k uint32) {
	if i := slices.Index(l.New, k); i >= 0 { // it has never heard of it
		l.New = slices.Delete(l.New, i, i+1)
	} else if len(l.Over) < lateKeys {
		l.Over = append(l.Over, k)
	} else {
		l.OverToo++
	}
}

func (l Late) tried(miss Miss, at int64) Late {
	if miss.Tried {
		l.At, l.Refused, l.Text = at, miss.Refused, textfmt.Short(miss.Text, lateTextMax)
	}
	return l
}

// due reports that it is time to try an address again.
func (l Late) due(at time.Time, r Record) bool {
	pause := min(max(time.Duration(l.At-l.Since)*time.Second/2, againLeast), againMost)
	if l.Refused {
		pause = againRefused
	}
	return l.At == 0 || at.Sub(time.Unix(l.At, 0)) >= pause
}

// Again says which addresses it is time to try again, and what they have still to be told. All of them lack the same; others come later.
func (w *Watch) Again(at time.Time, wish Subscription, r Record) (addresses []int, m Message) {
	if !wish.Open || w.sights == nil {
		return nil, m
	}
	// Those come first that were not tried for the longest time, so that one at which a server hangs keeps nobody else from his.
	line := slices.SortedFunc(maps.Keys(r.Late), func(a, b int) int { return cmp.Or(cmp.Compare(r.Late[a].At, r.Late[b].At), cmp.Compare(a, b)) })
	for _, i := range line {
		l := r.Late[i]
		if !l.due(at, r) {
			continue
		}
		if len(addresses) == 0 {
			if m = w.lacks(wish, r, l); m.Reminder() {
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

// lacks is what an address has not got.
func (w *Watch) lacks(wish Subscription, r Record, l Late) (m Message) {
	for _, k := range l.New {
		if s := w.sights[k]; s != nil && s.gone.IsZero() {
			m.New = append(m.New, s.alarm)
		}
	}
	m.OverToo = l.OverToo
	for _, k := range l.Over {
		if s := w.sights[k]; s != nil {
			m.Over = append(m.Over, s.alarm)
		} else if i, known := w.incidents[k]; !known {
			m.OverToo++
		} else if a, _ := wish.Incident(i.Incident); i.Open() {
			m.New = append(m.New, a)
		} else {
			m.Over = append(m.Over, a)
		}
	}
	if !m.Reminder() {
		m.Still = w.still(wish, r, m.New)
	}
	alarms.Sort(m.New)
	alarms.Sort(m.Over)
	alarms.Sort(m.Still)
	return m
}

// Caught is the record after a message that Again has made was sent to those addresses, and has not reached some of them.
func (r Record) Caught(addresses []int, m Message, at int64, misses []Miss) Record {
	r = r.clone()
	for _, i := range addresses {
		l, there := r.Late[i]
		if !there {
			continue
		}
		if k := slices.IndexFunc(misses, func(miss Miss) bool { return miss.Address == i }); k >= 0 {
			r.Late[i] = l.tried(misses[k], at)
			continue
		}
		// What was away just then is told if it comes back.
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

// Unreached are the addresses of which somebody has to know that messages do not arrive there, since when, and why.
func (r Record) Unreached() (all map[int]Late) {
	all = map[int]Late{}
	for i, l := range r.Late {
		if l.Refused || l.At-l.Since >= int64(lateTold/time.Second) {
			all[i] = l
		}
	}
	return all
}

// mergeLate joins what others have found of late addresses with what this member has.
func mergeLate(shared, base, mine map[int]Late) map[int]Late {
	m := maps.Clone(shared)
	if m == nil {
		m = map[int]Late{}
	}
	for i, l := range mine {
		theirs, there := shared[i]
		before := base[i]
		switch {
		case reflect.DeepEqual(l, before): // nothing new
		case !there || reflect.DeepEqual(theirs, before):
			m[i] = l
		default: // both have tried: it lacks what either says
			for _, k := range l.New {
				if !slices.Contains(theirs.New, k) && len(theirs.New) < lateKeys {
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
