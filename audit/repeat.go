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

// A daemon that restarts in a loop, a flapping link or a persistent unauthenticated client would fill the log. Record
// writes the first events of such a burst at once, counts the rest, and summarizes them in one event.
//
// A burst consists of events about the same guest that differ only in numbers, with gaps shorter than burstGap. A
// summary is written when the burst ends, and before that after firstSummaryDelay, which then doubles up to
// maxSummaryDelay. It is the newest of the summarized events, with three more members in its detail: the count, and the
// times of the first and the last event.
const (
	burstGap          = 10 * time.Minute
	firstSummaryDelay = time.Minute
	maxSummaryDelay   = time.Hour
	// guestFreeLines is how many events of a burst about a guest are written before any is counted, because an auditor
	// wants to see each move of the guest between hosts.
	guestFreeLines = 10
	// These limit the number of bursts of one kind within maxSummaryDelay: for denied clients, for one guest, and for
	// the rest, which is about members. Further events share one burst, so that a client gets no more lines by
	// inventing a new name each time.
	maxAccessBursts = 16 // also the limit for denials of one user
	maxGuestBursts  = 32
	maxOtherBursts  = 4096
)

// Members of a summary's detail.
const (
	detailCount   = "count"
	detailFirst   = "first"
	detailLast    = "last"
	detailVarious = "various" // true if the events differed in more than numbers
	// detailSuppressed is how many other events an event already represents, as counted by callers that rate limit
	// their own events.
	detailSuppressed = "not_mentioned_before"
)

// counted reports whether events of a kind may be counted. Operations, and events about the log itself, always get a
// line.
func (k Kind) counted() bool {
	switch k {
	case Operator, TaskEnd, Qualification, Drill, SiteTest, GuestDump, GuestBackup, GuestExport, GuestRestore, GuestSnapshot, BackupPlan, Assignment, LogRepair, LogTrim, LogBreak:
		return false
	case LogSeal:
		return false
	case Evidence, Incident: // their numbers are their content
		return false
	}
	return true
}

// counted is like Kind.counted for one event. The outcome of an operation that has a line gets one too.
func (e *Event) counted() bool {
	return e.Kind.counted() && (e.Kind != OrderOutcome || e.Detail["order_id"] == nil)
}

// burst is the state of one burst of repeated events.
type burst struct {
	group        string // kind and guest of its events
	free         int    // lines that it gets before events are counted
	lines        int    // lines that it has
	lastLine     time.Time
	last         time.Time // of the newest event, counted ones included
	summarizedTo time.Time // time up to which it is summarized
}

// bursts holds the bursts by the content of their events. It is derived from the log's lines, so that all writers
// agree.
type bursts map[string]burst

func newBurst(e Event) burst {
	r := burst{group: group(e), free: 1}
	if e.Guest != "" {
		r.free = guestFreeLines
	}
	return r
}

// group returns the kind and guest of an event as a key. Each user's denials form their own group, so that
// unauthenticated clients, whose number is unlimited, cannot use up the lines for users.
func group(e Event) string {
	if e.Kind == Access && strings.HasPrefix(e.Actor, "user:") {
		return string(e.Kind) + " " + e.Actor
	}
	return string(e.Kind) + " " + e.Guest
}

// ended reports whether a burst had ended before the events from first to last. A burst with a time in the future was
// written with a wrong clock, and counts as ended.
func (r burst) ended(first, last time.Time) bool {
	return first.Sub(r.last) >= burstGap || later(r.last, r.lastLine).Sub(last) >= burstGap
}

// due reports whether the burst may get another line now.
func (r burst) due(now time.Time) bool {
	if r.lines < r.free || r.ended(now, now) {
		return true
	}
	wait := firstSummaryDelay
	for n := r.lines - r.free; n > 0 && wait < maxSummaryDelay; n-- {
		wait *= 2
	}
	return now.Sub(r.lastLine) >= min(wait, maxSummaryDelay)
}

// observe updates the bursts with a line of the log.
func (rs bursts) observe(e Event) {
	if !e.counted() {
		return
	}
	first, last, isSum := summarySpan(e)
	if !isSum {
		first, last = e.Time, e.Time
	}
	key := rs.keyOf(e, e.Time)
	r, known := rs[key]
	if !known || r.ended(first, last) {
		r = newBurst(e)
	}
	r.lines++
	r.lastLine = e.Time
	r.last = later(r.last, last)
	if isSum {
		r.summarizedTo = later(r.summarizedTo, last)
	}
	rs[key] = r
}

// summarySpan returns the times of a summary's first and last event. ok is false if e is not a summary.
func summarySpan(e Event) (first, last time.Time, ok bool) {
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

// keyOf returns the key of an event's burst.
func (rs bursts) keyOf(e Event, now time.Time) string {
	g := group(e)
	if e.Detail[detailVarious] == true {
		return g
	}
	digest := sha256.Sum256([]byte(fingerprint(e)))
	key := g + " " + hex.EncodeToString(digest[:16])
	if _, ok := rs[key]; ok {
		return key
	}
	others, most := 0, maxOtherBursts
	switch {
	case e.Kind == Access:
		most = maxAccessBursts
	case e.Guest != "":
		most = maxGuestBursts
	}
	for _, r := range rs {
		if r.group == g && !r.expired(now) {
			others++
		}
	}
	if others >= most {
		return g
	}
	return key
}

// expired reports whether a burst no longer counts, even towards the limit on bursts.
func (r burst) expired(now time.Time) bool { return now.Sub(r.last).Abs() >= maxSummaryDelay }

func (rs bursts) prune(now time.Time) {
	maps.DeleteFunc(rs, func(_ string, r burst) bool { return r.expired(now) })
}

// identifyingKeys are the members of a detail whose values are names or identifying numbers. In all other members a
// number is a measurement.
var identifyingKeys = []string{"member", "target", "network", "bridge", "version", "link", "disk", "session"}

// severalAddresses replaces the address in a summary of events from different addresses.
const severalAddresses = "several addresses"

// addressKeys returns the members of a detail that hold a request's source address. In other kinds "from" is a host, a
// role or a file.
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

const fingerprintTextBytes = 200 // of each text

// fingerprint returns the content of an event without the parts that differ each time.
func fingerprint(e Event) string {
	digest := []string{e.Actor}
	for name, v := range e.Detail {
		text, isText := v.(string)
		switch {
		case name == detailFirst || name == detailLast || name == detailCount:
		case slices.Contains(e.Kind.addressKeys(), name):
			digest = append(digest, name+"="+withoutPort(v))
		case slices.Contains(identifyingKeys, name):
			digest = append(digest, fmt.Sprint(name, "=", v))
		case isText:
			digest = append(digest, name+"="+withoutNumbers(text[:min(len(text), fingerprintTextBytes)]))
		}
	}
	slices.Sort(digest[1:])
	return strings.Join(digest, "\n")
}

// withoutNumbers masks the words of a text that begin with a digit, are long hexadecimal numbers, or end in a process's
// incarnation number, as guests' file names do. Names like host-1 are kept.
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

// idDigits is the length of a process's incarnation number in file names.
const idDigits = 16

func isHex(word string) bool { return strings.Trim(word, "0123456789abcdef") == "" }

func isWord(r rune) bool {
	return r >= '0' && r <= '9' || r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' || r == '-' || r == '_'
}

// tally counts the events of one burst that have no line yet.
type tally struct {
	Row    string         `json:"row"` // key in bursts
	Kind   Kind           `json:"kind"`
	Guest  string         `json:"guest,omitempty"`
	Term   uint64         `json:"term,omitempty"`
	Actor  string         `json:"actor,omitempty"`
	Detail map[string]any `json:"detail,omitempty"` // detail of the newest event
	Count  uint64         `json:"count"`
	First  time.Time      `json:"first"`
	Last   time.Time      `json:"last"`
}

// summary returns the event that represents all of them.
func (t tally) summary() Event {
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

// restore merges saved tallies into the bursts. It drops those whose summary is already in the log because a crash
// prevented their removal.
func (rs bursts) restore(kept counts) counts {
	return slices.DeleteFunc(kept, func(t tally) bool {
		r, known := rs[t.Row]
		if !known {
			r = newBurst(t.summary())
		}
		if !t.Last.After(r.summarizedTo) {
			return true
		}
		r.last = later(r.last, t.Last)
		rs[t.Row] = r
		return false
	})
}

// add counts an event in its burst.
func (rs bursts) add(all counts, e Event) counts {
	key := rs.keyOf(e, e.Time)
	i := slices.IndexFunc(all, func(t tally) bool { return t.Row == key })
	if i < 0 {
		i, all = len(all), append(all, tally{Row: key, Kind: e.Kind, Guest: e.Guest, First: e.Time})
	}
	t := &all[i]
	t.Count++
	suppressed := number(t.Detail[detailSuppressed]) + number(e.Detail[detailSuppressed])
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
	if suppressed > 0 {
		t.Detail[detailSuppressed] = suppressed
	}
	r := rs[key]
	// The clock was set back, or two events were recorded at once. Without this, restore would treat the event as
	// already summarized.
	if !t.Last.After(r.summarizedTo) {
		t.Last = r.summarizedTo.Add(1)
	}
	r.last = later(r.last, e.Time)
	rs[key] = r
	return all
}

func number(v any) int64 {
	n, _ := strconv.ParseInt(fmt.Sprint(v), 10, 64) // 0 if v is not a number
	return n
}

const (
	maxSummaryText   = 1 << 10 // bytes of each text in a summary
	maxSummaryDetail = 8 << 10 // bytes of a summary's whole detail
)

func shortened(detail map[string]any) map[string]any {
	short, left := map[string]any{}, maxSummaryDetail
	for _, name := range slices.Sorted(maps.Keys(detail)) {
		v := detail[name]
		if text, ok := v.(string); ok && len(text) > maxSummaryText {
			v = strings.ToValidUTF8(text[:maxSummaryText], "")
		}
		b, err := json.Marshal(v)
		if left -= len(name) + len(b); err != nil || left < 0 {
			break
		}
		short[name] = v
	}
	return short
}
