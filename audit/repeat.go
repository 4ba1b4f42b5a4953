package audit

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"
)

// A daemon that restarts in a loop, a link that comes and goes, or a stranger who keeps trying would fill the log.
// Record writes the first events of such a row at once, counts the following ones, and sums them up in one event.
//
// A row consists of events that say the same about the same guest, apart from numbers, with less than rowRest between
// two of them. A sum is written when the row is over, and before that after sumFirst, then after twice that time, and
// so on up to sumMax. It is the newest event of those that it stands for, with three more members in its detail: count,
// and the times of the first and the last one.
const (
	rowRest  = 10 * time.Minute
	sumFirst = time.Minute
	sumMax   = time.Hour
	// linesOfGuest is how many events of a row about a guest are written before any is counted: an auditor wants to see
	// each move of the guest from one host to the other.
	linesOfGuest = 10
	// These limit the number of rows of one kind within sumMax: for callers that were turned away, for one guest, and
	// for the rest, which names members. New events beyond that share one row, so that a caller who makes up a new name
	// each time gets no further lines.
	varietyOfStrangers = 16 // also the limit for refusals of one user
	varietyOfGuest     = 32
	varietyOfMembers   = 4096
)

// Members of a sum's detail.
const (
	detailCount   = "count"
	detailFirst   = "first"
	detailLast    = "last"
	detailVarious = "various" // true: the events differed in more than numbers
	// detailUnsaid is how many other events an event already stands for: callers that limit their own events count
	// them, too.
	detailUnsaid = "not_mentioned_before"
)

// counted says whether events of a kind may be counted. Orders, and events about the log itself, always get a line.
func (k Kind) counted() bool {
	switch k {
	case Operator, TaskEnd, Qualification, Drill, GuestDump, GuestBackup, GuestExport, GuestRestore, GuestSnapshot, BackupPlan, Assignment, LogRepair, LogTrim, LogBreak:
		return false
	case LogSeal:
		return false
	case Evidence, Incident: // their numbers are what they are for
		return false
	}
	return true
}

// counted is the same for one event. The outcome of an order that has a line has one, too.
func (e *Event) counted() bool {
	return e.Kind.counted() && (e.Kind != OrderOutcome || e.Detail["order_id"] == nil)
}

// row is the state of one row, as the log has it.
type row struct {
	group string // kind and guest of its events
	free  int    // how many lines the row gets before events are counted
	lines int    // how many lines the row has
	line  time.Time
	last  time.Time // of the newest event, counted ones included
	sums  time.Time // time up to which the row is summed up
}

// rows holds the rows by the content of their events. It follows from the lines of the log, so that all writers agree.
type rows map[string]row

func newRow(e Event) row {
	r := row{group: group(e), free: 1}
	if e.Guest != "" {
		r.free = linesOfGuest
	}
	return r
}

// group is the kind and the guest of an event. Refusals of a user are a group of their own, so that strangers, of whom
// there may be any number, can't use up the lines for users.
func group(e Event) string {
	if e.Kind == Access && strings.HasPrefix(e.Actor, "user:") {
		return string(e.Kind) + " " + e.Actor
	}
	return string(e.Kind) + " " + e.Guest
}

// over says whether a row had ended before the events of a stretch of time. A row with a time in the future was written
// with a wrong clock, and does not count any more.
func (r row) over(first, last time.Time) bool {
	return first.Sub(r.last) >= rowRest || later(r.last, r.line).Sub(last) >= rowRest
}

// due says whether the row may get another line now.
func (r row) due(now time.Time) bool {
	if r.lines < r.free || r.over(now, now) {
		return true
	}
	wait := sumFirst
	for n := r.lines - r.free; n > 0 && wait < sumMax; n-- {
		wait *= 2
	}
	return now.Sub(r.line) >= min(wait, sumMax)
}

// saw updates the rows with a line of the log.
func (rs rows) saw(e Event) {
	if !e.counted() {
		return
	}
	first, last, isSum := summed(e)
	if !isSum {
		first, last = e.Time, e.Time
	}
	key := rs.of(e, e.Time)
	r, known := rs[key]
	if !known || r.over(first, last) {
		r = newRow(e)
	}
	r.lines++
	r.line = e.Time
	r.last = later(r.last, last)
	if isSum {
		r.sums = later(r.sums, last)
	}
	rs[key] = r
}

// summed returns the times of the first and the last event that a sum stands for.
func summed(e Event) (first, last time.Time, ok bool) {
	from, isText := e.Detail[detailFirst].(string)
	to, areTexts := e.Detail[detailLast].(string)
	if e.Detail[detailCount] == nil || !isText || !areTexts {
		return first, last, false
	}
	first, err := time.Parse(time.RFC3339Nano, from)
	if err == nil {
		last, err = time.Parse(time.RFC3339Nano, to)
	}
	return first, last, err == nil
}

func later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}

// of finds the row of an event.
func (rs rows) of(e Event, now time.Time) string {
	g := group(e)
	if e.Detail[detailVarious] == true {
		return g
	}
	said := sha256.Sum256([]byte(gist(e)))
	key := g + " " + hex.EncodeToString(said[:16])
	if _, ok := rs[key]; ok {
		return key
	}
	others, most := 0, varietyOfMembers
	switch {
	case e.Kind == Access:
		most = varietyOfStrangers
	case e.Guest != "":
		most = varietyOfGuest
	}
	for _, r := range rs {
		if r.group == g && !r.old(now) {
			others++
		}
	}
	if others >= most {
		return g
	}
	return key
}

// old says that a row does not count any more, not even towards the number of rows.
func (r row) old(now time.Time) bool { return now.Sub(r.last).Abs() >= sumMax }

func (rs rows) prune(now time.Time) {
	maps.DeleteFunc(rs, func(_ string, r row) bool { return r.old(now) })
}

// names are members of a detail whose values are names, or numbers that identify something. In all other members a
// number is a measurement.
var names = []string{"member", "target", "network", "bridge", "version", "link", "disk", "session"}

// severalAddresses replaces the address in a sum of events that did not all come from one.
const severalAddresses = "several addresses"

// addressKeys are the members of a detail that say where a request came from. In other kinds "from" is a host, a role or a file.
func (k Kind) addressKeys() []string {
	if k == Access {
		return []string{"address", "forwarded_for", "from"}
	}
	return []string{"address", "forwarded_for"}
}

// withoutPort drops the source port, which differs with each connection.
func withoutPort(address any) string {
	text := fmt.Sprint(address)
	if at, err := netip.ParseAddrPort(text); err == nil {
		return at.Addr().String()
	}
	return text
}

const gistBytes = 200 // of each text

// gist is the content of an event without the parts that differ each time.
func gist(e Event) string {
	said := []string{e.Actor}
	for name, v := range e.Detail {
		text, isText := v.(string)
		switch {
		case name == detailFirst || name == detailLast || name == detailCount:
		case slices.Contains(e.Kind.addressKeys(), name):
			said = append(said, name+"="+withoutPort(v))
		case slices.Contains(names, name):
			said = append(said, fmt.Sprint(name, "=", v))
		case isText:
			said = append(said, name+"="+withoutNumbers(text[:min(len(text), gistBytes)]))
		}
	}
	slices.Sort(said[1:])
	return strings.Join(said, "\n")
}

// withoutNumbers replaces the words of a text that begin with a digit, and those that are long hexadecimal numbers or end in the number of a
// process, as files of guests do. Names like host-1 stay.
func withoutNumbers(text string) string {
	var b strings.Builder
	for len(text) > 0 {
		n := strings.IndexFunc(text, func(r rune) bool { return !isWord(r) })
		if n < 0 {
			n = len(text)
		}
		switch word := text[:n]; {
		case n > idDigits && word[n-idDigits-1] == '-' && isHex(word[n-idDigits:]):
			b.WriteString(word[:n-idDigits])
			b.WriteByte('#')
		case n == 0:
			n = 1
			b.WriteByte(text[0])
		case word[0] >= '0' && word[0] <= '9', n >= 8 && strings.ContainsAny(word, "0123456789") && isHex(word):
			b.WriteByte('#')
		default:
			b.WriteString(word)
		}
		text = text[n:]
	}
	return b.String()
}

// idDigits is how many digits the number of a guest's process has in names of files.
const idDigits = 16

func isHex(word string) bool { return strings.Trim(word, "0123456789abcdef") == "" }

func isWord(r rune) bool {
	return r >= '0' && r <= '9' || r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' || r == '-' || r == '_'
}

// tally stands for the events of one row that have no line yet.
type tally struct {
	Row    string         `json:"row"` // the row's key in rows
	Kind   Kind           `json:"kind"`
	Guest  string         `json:"guest,omitempty"`
	Term   uint64         `json:"term,omitempty"`
	Actor  string         `json:"actor,omitempty"`
	Detail map[string]any `json:"detail,omitempty"` // detail of the newest event
	Count  uint64         `json:"count"`
	First  time.Time      `json:"first"`
	Last   time.Time      `json:"last"`
}

// sum is the event that stands for all of them.
func (t tally) sum() Event {
	detail := map[string]any{detailCount: t.Count, detailFirst: t.First, detailLast: t.Last}
	for name, v := range t.Detail {
		if _, ours := detail[name]; !ours {
			detail[name] = v
		}
	}
	return Event{Kind: t.Kind, Guest: t.Guest, Term: t.Term, Actor: t.Actor, Detail: detail}
}

// counts are the tallies that have no line yet.
type counts []tally

// heed adds tallies that were saved earlier. It leaves out those whose sum is in the log already: a crash had kept them
// from being removed.
func (rs rows) heed(kept counts) counts {
	return slices.DeleteFunc(kept, func(t tally) bool {
		r, known := rs[t.Row]
		if !known {
			r = newRow(t.sum())
		}
		if !t.Last.After(r.sums) {
			return true
		}
		r.last = later(r.last, t.Last)
		rs[t.Row] = r
		return false
	})
}

// add counts an event in its row.
func (rs rows) add(all counts, e Event) counts {
	key := rs.of(e, e.Time)
	i := slices.IndexFunc(all, func(t tally) bool { return t.Row == key })
	if i < 0 {
		i, all = len(all), append(all, tally{Row: key, Kind: e.Kind, Guest: e.Guest, First: e.Time})
	}
	t := &all[i]
	t.Count++
	unsaid := number(t.Detail[detailUnsaid]) + number(e.Detail[detailUnsaid])
	detail := shortened(e.Detail)
	for _, name := range e.Kind.addressKeys() {
		if t.Count > 1 && withoutPort(t.Detail[name]) != withoutPort(detail[name]) {
			detail[name] = severalAddresses
		}
	}
	t.Term, t.Actor, t.Detail, t.Last = e.Term, e.Actor, detail, later(t.Last, e.Time)
	if key == group(e) {
		t.Detail[detailVarious] = true
	}
	if unsaid > 0 {
		t.Detail[detailUnsaid] = unsaid
	}
	r := rs[key]
	if !t.Last.After(r.sums) { // the clock was set back, or two events were recorded at once. Without this, heed would take the event for one of the last sum
		t.Last = r.sums.Add(1)
	}
	r.last = later(r.last, e.Time)
	rs[key] = r
	return all
}

func number(v any) int64 {
	n, _ := strconv.ParseInt(fmt.Sprint(v), 10, 64) // 0 if v is no number
	return n
}

const (
	tallyText   = 1 << 10 // bytes of each text that a sum repeats, at most
	tallyDetail = 8 << 10 // bytes of everything that a sum repeats, at most
)

func shortened(detail map[string]any) map[string]any {
	short, left := map[string]any{}, tallyDetail
	for _, name := range slices.Sorted(maps.Keys(detail)) {
		v := detail[name]
		if text, ok := v.(string); ok && len(text) > tallyText {
			v = strings.ToValidUTF8(text[:tallyText], "")
		}
		b, err := json.Marshal(v)
		if left -= len(name) + len(b); err != nil || left < 0 {
			break
		}
		short[name] = v
	}
	return short
}
