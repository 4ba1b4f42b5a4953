package evidence

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"
	"time"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// Report is the evidence for one guest.
type Report struct {
	Guest   string  `json:"guest"`
	Entries []Entry `json:"entries"` // newest first
	// Tested describes when failover was last tested, and LastTest is that time.
	Tested   string    `json:"tested"`
	LastTest time.Time `json:"last_test,omitzero"`
	Remarks  []string  `json:"remarks"` // where the records are from, and which may be missing
}

// Kind is the kind of an entry.
type Kind string

// The kinds of entries.
const (
	Failover      Kind = "takeover"
	Switchover    Kind = "switchover"
	Drill         Kind = "drill"
	Qualification Kind = "qualification"
)

// Entry is a failover, a switchover or a test.
type Entry struct {
	Kind Kind      `json:"kind"`
	At   time.Time `json:"at"`
	// Test is true if it was a test of failover, and Passed if that test succeeded.
	Test   bool `json:"test"`
	Passed bool `json:"passed"`

	Outcome string   `json:"outcome"`           // in a few words
	Summary string   `json:"summary,omitempty"` // in a sentence
	Move    *Move    `json:"move,omitempty"`    // set for a failover or switchover that was carried out
	Facts   []Fact   `json:"facts,omitempty"`
	Records []Record `json:"records"`
}

// Fact is the answer to one question about a move.
type Fact struct {
	About string `json:"about"`
	Text  string `json:"text"`
}

// Record identifies a line of a member's event log.
type Record struct {
	Of     string    `json:"of"` // the role of its author
	Member string    `json:"member"`
	Seq    uint64    `json:"seq"`
	Time   time.Time `json:"time"`
	Hash   string    `json:"hash"`
}

// Basis is the support for the claim that no externally visible state was lost.
type Basis string

// The values of Basis.
const (
	Measured     Basis = "measured"     // the records of both hosts
	Rule         Basis = "rule"         // the output commit rule, because a record is missing
	Unknown      Basis = "unknown"      // none: no record shows that the guest resumed
	Contradicted Basis = "contradicted" // none: the records contradict the claim, or each other
)

// Move is a guest's move from one host to the other.
type Move struct {
	Term  raftstate.Term `json:"term"`           // the term that it started
	From  string         `json:"from,omitempty"` // host
	To    string         `json:"to"`
	Basis Basis          `json:"basis"`
	// Restarted is true if the guest was mirrored and lost its memory. Basis then covers only its disks, and GapUS is
	// not its downtime.
	Restarted bool `json:"restarted,omitempty"`
	// GapUS is the sum of the phases that were measured.
	GapUS          int64    `json:"gap_us,omitempty"`
	Drill          string   `json:"drill,omitempty"`
	Contradictions []string `json:"contradictions,omitempty"`

	// Each participant's record, or nil.
	Survivor *Survivor `json:"survivor,omitempty"`
	Loser    *Loser    `json:"loser,omitempty"`
	Decision *Decision `json:"decision,omitempty"`
}

// Logs is the input of Join.
type Logs struct {
	Events []audit.Event // of all members, in any order; irrelevant ones are ignored
	Read   []string      // the members whose logs were read
	// Remarks describe where they are from, and what is missing.
	Remarks []string
}

// maxMatchDistance is how far apart two records of one move may be if only their time distinguishes it from a move of
// an earlier guest with the same name and term numbers. Records that name processes need no clock.
const maxMatchDistance = time.Hour

// move is a Move with the events that it is made of.
type move struct {
	Move
	kind Kind
	at   time.Time
	// The events; each may be nil.
	ran, survivor, loser, decision, request, surrender, ended *audit.Event
	others                                                    []*audit.Event // events that contradict these
}

// Join builds the evidence for a guest.
func Join(guest string, logs Logs) *Report {
	var events []*audit.Event
	for i := range logs.Events {
		if e := &logs.Events[i]; Matters(guest, e) {
			events = append(events, e)
		}
	}
	slices.SortStableFunc(events, func(a, b *audit.Event) int {
		return cmp.Or(a.Time.Compare(b.Time), cmp.Compare(a.Host, b.Host), cmp.Compare(a.Seq, b.Seq))
	})
	j := joiner{byTerm: map[raftstate.Term][]*move{}, byLoser: map[primaryRun][]*move{}, used: map[*audit.Event]bool{}}
	// Each step builds on what those before it have found.
	for _, step := range []func(*audit.Event){j.addSurvivor, j.addDecision, j.addRan, j.addLoser, j.addCause} {
		for _, e := range events {
			step(e)
		}
	}
	r := &Report{Guest: guest, Entries: []Entry{}, Remarks: append([]string{}, logs.Remarks...)}
	for _, m := range j.moves {
		m.crossCheck()
		r.Entries = append(r.Entries, m.entry(guest, logs.Read))
	}
	for _, e := range events {
		if entry, is := testEntry(e); is && !j.used[e] {
			r.Entries = append(r.Entries, entry)
		}
	}
	slices.SortStableFunc(r.Entries, func(a, b Entry) int { return b.At.Compare(a.At) })
	r.Tested, r.LastTest = lastTested(r.Entries)
	return r
}

// primaryRun is one period in which a process was the primary.
type primaryRun struct {
	process string
	since   raftstate.Term
}

// joiner holds the moves found so far.
type joiner struct {
	moves   []*move
	byTerm  map[raftstate.Term][]*move
	byLoser map[primaryRun][]*move
	used    map[*audit.Event]bool // operations that were carried out
}

func (j *joiner) add(m *move) *move {
	j.moves, j.byTerm[m.Term] = append(j.moves, m), append(j.byTerm[m.Term], m)
	return m
}

// find returns the move of a term for which fits is true, or nil.
func (j *joiner) find(term raftstate.Term, fits func(*move) bool) *move {
	if i := slices.IndexFunc(j.byTerm[term], fits); i >= 0 {
		return j.byTerm[term][i]
	}
	return nil
}

func (m *move) isNear(e *audit.Event) bool { return e.Time.Sub(m.at).Abs() < maxMatchDistance }

func (m *move) addContradiction(by *audit.Event, format string, a ...any) {
	m.Contradictions = append(m.Contradictions, fmt.Sprintf(format, a...))
	if by != nil {
		m.others = append(m.others, by)
	}
}

func kindOf(mode raftstate.Mode) Kind {
	if mode == raftstate.Protected {
		return Switchover
	}
	return Failover
}

func (j *joiner) addSurvivor(e *audit.Event) {
	if e.Kind != audit.Evidence || text(e, "role") != survivor {
		return
	}
	s, ok := read[Survivor](e)
	if !ok {
		return
	}
	from := primaryRun{s.From, s.FromPrimaryTerm}
	if earlier := j.byLoser[from]; len(earlier) > 0 {
		m := earlier[0]
		if reflect.DeepEqual(*m.Survivor, s) && m.survivor.Host == e.Host {
			return // a process repeats a record if it is unsure whether it was written
		}
		if m.Term == s.Term {
			m.addContradiction(e, "Two records disagree on where the guest resumed in term %d: on %s from epoch %d, or on %s from epoch %d.", s.Term, m.To, m.Survivor.Epoch, e.Host, s.Epoch)
			return
		}
	}
	m := j.add(&move{Move: Move{Term: s.Term, From: hostOf(s.From), To: e.Host, Survivor: &s}, kind: kindOf(s.Mode), at: e.Time, survivor: e})
	j.byLoser[from] = append(j.byLoser[from], m)
	if hostOf(s.Process) != e.Host {
		m.addContradiction(nil, "The survivor's record is in the log of %s, but names a process of %s.", e.Host, hostOf(s.Process))
	}
}

// addDecision adds the witness's record. Without a survivor's record, that alone creates a move.
func (j *joiner) addDecision(e *audit.Event) {
	if e.Kind != audit.Assignment {
		return
	}
	d, ok := read[Decision](e)
	if !ok {
		return
	}
	term := raftstate.Term(e.Term)
	m := j.find(term, func(m *move) bool {
		return m.Survivor != nil && (m.Survivor.Process == d.Primary || m.Survivor.From == d.From) || m.Decision != nil && m.Decision.Primary == d.Primary
	})
	switch {
	case m == nil && d.moves():
		m = j.add(&move{Move: Move{Term: term, From: hostOf(d.From), To: hostOf(d.Primary)}, kind: kindOf(d.Mode), at: e.Time})
	case m == nil:
		return
	}
	switch {
	case m.Decision == nil:
		m.Decision, m.decision = &d, e
	case m.Decision.Primary != d.Primary:
		m.addContradiction(e, "%s recorded that term %d assigns the guest to %s, and %s that it assigns it to %s.", m.decision.Host, term, m.Decision.Primary, e.Host, d.Primary)
	}
}

// addRan adds the event that a process logs as soon as the guest runs. It is the only record of an earlier version's
// failover.
func (j *joiner) addRan(e *audit.Event) {
	if e.Kind != audit.Takeover && e.Kind != audit.Switchover {
		return
	}
	// The event has the term at the time of writing, which may already be the next one.
	term := raftstate.Term(e.Term)
	fits := func(m *move) bool {
		return m.To == e.Host && m.ran == nil && m.isNear(e) && string(m.kind) == string(e.Kind)
	}
	m := cmp.Or(j.find(term, fits), j.find(term-1, fits))
	switch {
	case m == nil && e.Detail["count"] != nil: // a summary of repeated events is no single move
		return
	case m == nil:
		m = j.add(&move{Move: Move{Term: term, To: e.Host}, kind: Kind(e.Kind)})
	case e.Detail["count"] != nil:
		return
	}
	m.ran, m.at = e, e.Time
}

func (j *joiner) addLoser(e *audit.Event) {
	if e.Kind != audit.Evidence || text(e, "role") != loser {
		return
	}
	l, ok := read[Loser](e)
	moves := j.byLoser[primaryRun{l.Process, l.PrimaryTerm}]
	if !ok || len(moves) == 0 {
		return
	}
	switch m := moves[0]; {
	case hostOf(l.Process) != e.Host:
		m.addContradiction(e, "The log of %s has a record in the name of the process of %s that lost the guest.", e.Host, hostOf(l.Process))
	case m.Loser == nil:
		m.Loser, m.loser = &l, e
	case *m.Loser != l:
		m.addContradiction(e, "%s has two conflicting records of its released output: up to epoch %d, or up to epoch %d.", e.Host, m.Loser.Released, l.Released)
	}
}

// findRequested finds the switchover that e has requested in a term. Up to two mode changes precede that of a mirrored
// guest.
func (j *joiner) findRequested(e *audit.Event, term raftstate.Term, fits func(*move) bool) *move {
	if e.Detail["mirrored"] != true {
		return j.find(term+1, fits)
	}
	return cmp.Or(j.find(term+1, fits), j.find(term+2, fits), j.find(term+3, fits))
}

// addCause adds an event that led to a move. Of several operations the last one counts, because the earlier ones have
// failed.
func (j *joiner) addCause(e *audit.Event) {
	term := raftstate.Term(e.Term)
	switch {
	case e.Kind == audit.Operator:
		o, _ := read[Request](e)
		if m := j.findRequested(e, o.Term, func(m *move) bool { return m.kind == Switchover && m.To == o.To && m.isNear(e) }); m != nil {
			delete(j.used, m.request)
			m.request, m.Drill, j.used[e] = e, o.Drill, true
		}
	case movesGuest(e):
		if m := j.findRequested(e, term, func(m *move) bool { return m.kind == Switchover && m.From == e.Host && m.isNear(e) }); m != nil && m.request == nil {
			m.request = e
		}
	case e.Kind == audit.Surrender:
		if m := j.find(term, func(m *move) bool { return m.To == hostOf(text(e, "to")) && m.isNear(e) }); m != nil {
			m.surrender = e
		}
	case endsProcess(e):
		for _, t := range []raftstate.Term{term, term + 1} { // the daemon may have seen the exit before or after the failover
			if m := j.find(t, func(m *move) bool { return m.Survivor != nil && m.Survivor.From == text(e, "process") }); m != nil && m.From == e.Host {
				m.ended = e
			}
		}
	}
}

// crossCheck compares the records with each other, and sets Basis.
func (m *move) crossCheck() {
	s, l, d := m.Survivor, m.Loser, m.Decision
	m.Restarted = s != nil && s.Restarted || d != nil && d.Restarted || m.ran != nil && m.ran.Detail["restarted"] == true
	if s != nil {
		if s.Epoch != s.Acked {
			m.addContradiction(nil, "%s had acknowledged epoch %d, but resumed from epoch %d.", m.To, s.Acked, s.Epoch)
		}
		for _, us := range []*int64{s.DetectUS, s.DecideUS, s.ActivateUS, s.AnnounceUS} {
			if us != nil {
				m.GapUS += *us
			}
		}
	}
	if s != nil && l != nil {
		if l.Released > s.Epoch {
			m.addContradiction(nil, "%s had released output of epoch %d, but %s resumed from epoch %d: clients may have seen state that the guest has lost.", m.From, l.Released, m.To, s.Epoch)
		}
		if l.Agreed > s.Epoch+1 || l.Agreed > s.Epoch && !s.Ran {
			m.addContradiction(nil, "%s had released output of epoch %d in lockstep, but %s did not resume from the run that produced the same output: clients may have seen state that the guest has lost.", m.From, l.Agreed, m.To)
		}
		if l.Acked > s.Acked {
			m.addContradiction(nil, "%s received the acknowledgement of epoch %d, but %s acknowledged none after epoch %d.", m.From, l.Acked, m.To, s.Acked)
		}
		if s.Epoch > l.Captured {
			m.addContradiction(nil, "%s resumed from epoch %d, but %s captured none after epoch %d.", m.To, s.Epoch, m.From, l.Captured)
		}
	}
	if s != nil && d != nil {
		if d.Primary != s.Process || d.Mode != s.Mode {
			m.addContradiction(nil, "%s reports that term %d assigns the guest to %s (%s), and %s that it assigns it to %s (%s).", m.decision.Host, m.Term, d.Primary, d.Mode, m.To, s.Process, s.Mode)
		}
		if d.Epoch > s.Epoch {
			m.addContradiction(nil, "%s reports that the guest was assigned as of epoch %d, but %s resumed from epoch %d.", m.decision.Host, d.Epoch, m.To, s.Epoch)
		}
	}
	switch {
	case len(m.Contradictions) > 0:
		m.Basis = Contradicted
	case s != nil && l != nil:
		m.Basis = Measured
	case s != nil || m.ran != nil:
		m.Basis = Rule
	default:
		m.Basis = Unknown
	}
}

// Knows reports whether any record names the guest. Qualifications do not count: they are listed for every guest, even
// one that never existed.
func (r *Report) Knows() bool {
	return slices.ContainsFunc(r.Entries, func(e Entry) bool { return e.Kind != Qualification })
}
