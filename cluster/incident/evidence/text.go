package evidence

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

// When formats a time in UTC, so that it is unambiguous wherever the page is read.
func When(t time.Time) string { return t.UTC().Format("2006-01-02 15:04:05 UTC") }

// What returns the entry's kind, for a list.
func (e Entry) What() string {
	if e.Kind == Switchover && e.Test {
		return "switchover (test)"
	}
	if e.Move != nil && e.Move.Restarted {
		return "failover (restart)"
	}
	if e.Kind == Failover {
		return "failover"
	}
	return string(e.Kind)
}

// Term returns the term that a move started, for a list.
func (e Entry) Term() string {
	if e.Move == nil {
		return "-"
	}
	return fmt.Sprint(e.Move.Term)
}

// formatMicros formats microseconds with a useful precision.
func formatMicros(us int64) string {
	switch {
	case us < 1e3:
		return fmt.Sprintf("%.2f ms", float64(us)/1e3)
	case us < 1e6:
		return fmt.Sprintf("%.1f ms", float64(us)/1e3)
	}
	return fmt.Sprintf("%.2f s", float64(us)/1e6)
}

func count(n int, one, many string) string {
	if n == 1 {
		return "1 " + one
	}
	return fmt.Sprintf("%d %s", n, many)
}

func trimPeriod(reason string) string { return strings.TrimRight(reason, ". ") }

func person(e *audit.Event) string { return strings.TrimPrefix(e.Actor, "user:") }

func record(of string, e *audit.Event) Record {
	return Record{Of: of, Member: e.Host, Seq: e.Seq, Time: e.Time, Hash: e.Hash}
}

var claims = map[Basis]string{
	Measured:     "nothing lost (measured)",
	Rule:         "nothing lost (by design, not measured)",
	Unknown:      "no record shows that the guest resumed",
	Contradicted: "THE RECORDS CONTRADICT EACH OTHER",
}

var restartClaims = map[Basis]string{
	Measured: "restarted, memory and connections lost, acknowledged writes kept (measured)",
	Rule:     "restarted, memory and connections lost, acknowledged writes kept (by design, not measured)",
}

// entry describes a move. read lists the members whose logs were available.
func (m *move) entry(guest string, read []string) Entry {
	e := Entry{Kind: m.kind, At: m.at, Move: &m.Move, Test: m.Drill != ""}
	e.Passed = e.Test && (m.Basis == Measured || m.Basis == Rule)
	way, result := "to "+m.To, claims[m.Basis]
	if m.From != "" {
		way = "from " + m.From + " " + way
	}
	if m.Restarted {
		result = cmp.Or(restartClaims[m.Basis], result)
	} else if m.Survivor != nil {
		result += ", gap " + formatMicros(m.GapUS)
	}
	e.Outcome = way + ": " + result
	if e.Test {
		e.Outcome += fmt.Sprintf("; “%s”", m.Drill)
	}
	e.Summary = fmt.Sprintf("%s of guest %s %s, %s: %s.", map[Kind]string{Failover: "Failover", Switchover: "Switchover"}[m.kind], guest, way, When(m.at), result)
	add := func(about, text string) {
		if text != "" {
			e.Facts = append(e.Facts, Fact{about, text})
		}
	}
	add("Contradictions", strings.Join(m.Contradictions, " "))
	add("Cause", m.describeCause())
	add("Decision", m.describeDecision())
	add("Survivor", m.describeSurvivor(read))
	add("Old primary", m.describeLoser(read))
	add("Data lost (RPO)", m.describeLoss())
	add("Gap (RTO)", m.describeGap())
	add("Retransmitted", m.describeRetransmits())
	add("Clients", m.describeClients())
	for _, r := range []struct {
		of string
		e  *audit.Event
	}{
		{"order", m.request}, {"witness", m.decision}, {"survivor", m.ran}, {"survivor", m.survivor},
		{"old primary", m.surrender}, {"old primary", m.loser}, {"old host", m.ended},
	} {
		if r.e != nil {
			e.Records = append(e.Records, record(r.of, r.e))
		}
	}
	for _, other := range m.others {
		e.Records = append(e.Records, record("contradiction", other))
	}
	return e
}

func (m *move) old() string { return cmp.Or(m.From, "the old host") }

func (m *move) describeCause() string {
	switch {
	case m.request != nil && m.Drill != "":
		return fmt.Sprintf("%s requested it as a test: “%s”.", person(m.request), m.Drill)
	case m.request != nil && m.request.Kind == audit.Operator:
		return person(m.request) + " requested it."
	case m.request != nil:
		return fmt.Sprintf("%s evacuated the guest automatically: %s.", m.request.Host, trimPeriod(text(m.request, "reason")))
	case m.surrender != nil:
		return fmt.Sprintf("%s could no longer run the guest, and handed it over: %s.", m.surrender.Host, trimPeriod(text(m.surrender, "reason")))
	case m.Survivor != nil && m.Survivor.Cause != "":
		return fmt.Sprintf("%s requested the failover. It had detected: %s.", m.To, trimPeriod(m.Survivor.Cause))
	case m.Decision != nil && m.Decision.Reason != "":
		return fmt.Sprintf("The witness has recorded this reason: %s.", trimPeriod(m.Decision.Reason))
	}
	return "No reason is recorded."
}

func (m *move) describeDecision() string {
	terms := fmt.Sprintf("Term %d began.", m.Term)
	if m.Survivor != nil {
		terms = fmt.Sprintf("Term %d ended, and term %d began.", m.Survivor.FromTerm, m.Term)
	}
	if d := m.Decision; d != nil {
		return fmt.Sprintf("%s The witness %s recorded that Raft log entry %d assigns the guest to %s.", terms, m.decision.Host, d.Index, hostOf(d.Primary))
	}
	return terms + " No witness record is available."
}

func (m *move) describeSurvivor(read []string) string {
	how := "resumed"
	if m.Restarted {
		how = "booted with its disks"
	}
	switch s := m.Survivor; {
	case s != nil:
		return fmt.Sprintf("%s had last acknowledged epoch %d, and the guest %s from epoch %d (digest %s).", m.To, s.Acked, how, s.Epoch, s.Digest)
	case m.ran != nil:
		return fmt.Sprintf("The guest %s on %s from epoch %s. That process recorded no details: it ran an earlier version, or exited immediately.", how, m.To, textfmt.Value(m.ran.Detail["epoch"]))
	case !slices.Contains(read, m.To):
		return fmt.Sprintf("The log of %s is not available.", m.To)
	}
	return fmt.Sprintf("The log of %s does not show that the guest ran there.", m.To)
}

func (m *move) describeLoser(read []string) string {
	switch l := m.Loser; {
	case l != nil:
		left := "It had released no output"
		if l.Released != 0 {
			left = fmt.Sprintf("It had released output up to epoch %d", l.Released)
		}
		if l.Agreed > l.Released {
			left += fmt.Sprintf(", apart from output that the replica had matched in lockstep, up to epoch %d", l.Agreed)
		}
		if l.Dropped > 0 {
			left += fmt.Sprintf(". It held %s, and released none", count(l.Dropped, "output item", "output items"))
		}
		return fmt.Sprintf("%s had last captured epoch %d, and received the acknowledgement of epoch %d. %s.", m.From, l.Captured, l.Acked, left)
	case m.Survivor == nil:
		return ""
	case m.ended != nil:
		return fmt.Sprintf("The process on %s exited before it could record its released output. Its daemon recorded the exit (%s).",
			m.From, cmp.Or(trimPeriod(text(m.ended, "reason")), "code "+textfmt.Value(m.ended.Detail["code"])))
	case !slices.Contains(read, m.From):
		return fmt.Sprintf("The log of %s is not available, so its released output is unknown.", m.From)
	}
	return fmt.Sprintf("%s has no record of its released output. A host that loses power or crashes writes none, nor does an earlier version; "+
		"one that hangs or is isolated writes it when it recovers.", m.From)
}

func (m *move) describeLoss() string {
	const memory = "The guest's memory, with all that it had not written to disk. "
	switch {
	case m.Restarted && m.Basis == Measured:
		return memory + fmt.Sprintf("No acknowledged write, by measurement: its disks are those of epoch %d, and no output of a later epoch had left %s.", m.Survivor.Epoch, m.From)
	case m.Restarted && m.Basis == Rule:
		return memory + fmt.Sprintf("No acknowledged write, by design: a primary releases no output before its mirror has the preceding writes. "+
			"This is not a measurement: no record shows what %s had released.", m.old())
	}
	switch m.Basis {
	case Measured:
		return fmt.Sprintf("None, by measurement: the guest resumed from epoch %d, and no output of a later epoch had left %s. The guest kept all state that clients had seen.", m.Survivor.Epoch, m.From)
	case Rule:
		return fmt.Sprintf("None, by design: a primary releases no output before its replica has acknowledged the epoch, and the replica resumes from the last "+
			"acknowledged epoch. This is not a measurement: no record shows what %s had released.", m.old())
	case Contradicted:
		return "Not proven: the records contradict each other."
	}
	return "Unknown."
}

func (m *move) describeGap() string {
	s := m.Survivor
	if s == nil {
		return "Not recorded."
	}
	var phases []string
	for _, p := range []struct {
		us   *int64
		what string
	}{{s.DetectUS, "to detect"}, {s.DecideUS, "to decide"}, {s.ActivateUS, "to activate"}, {s.AnnounceUS, "to announce"}} {
		if p.us != nil {
			phases = append(phases, formatMicros(*p.us)+" "+p.what)
		}
	}
	from, to, more := "the last message from "+m.old(), "the guest's first frame", ""
	switch {
	case m.kind == Switchover:
		from, more = "the arrival of the final epoch", " Before that the guest was paused while that epoch was captured and sent."
	case s.DecideUS == nil:
		from, more = "the decision", " The time before the decision was not measured."
	case s.DetectUS == nil:
		from, more = "the Raft proposal", " The time before that proposal was not measured."
	}
	switch {
	case s.AnnounceUS == nil:
		to, more = "the time when the guest ran", more+fmt.Sprintf(" The guest had sent no frame when the record was written, %v later at most.", FrameWait)
	case s.Resent == 0:
		more += " The last phase includes any time in which the guest had nothing to send."
	}
	if m.Restarted {
		more += " The outage lasted until the guest had booted: `pollux report` counts that as downtime."
	}
	return fmt.Sprintf("%s from %s to %s, on the clock of %s: %s.%s", formatMicros(m.GapUS), from, to, m.To, strings.Join(phases, ", "), more)
}

func (m *move) describeRetransmits() string {
	if m.Survivor == nil {
		return ""
	}
	if m.Survivor.Resent+m.Survivor.Injected == 0 {
		return "Nothing."
	}
	return fmt.Sprintf("%s that may not have left %s. The guest received %s again that had arrived there after its last epoch.",
		count(m.Survivor.Resent, "frame of the guest", "frames of the guest"), m.old(), count(m.Survivor.Injected, "frame", "frames"))
}

func (m *move) describeClients() string {
	if m.Restarted {
		return "They lost their connections, and could reconnect once the guest had booted."
	}
	if m.Survivor == nil || m.Basis == Contradicted {
		return ""
	}
	s := "They could notice a pause as long as the gap. It is longer for a request that arrived within the gap: TCP retransmits it after a timeout, on Linux 200 ms or more."
	if m.Survivor.Resent > 0 {
		s += " Frames may have been duplicated, which TCP discards and a UDP service sees."
	}
	return s + " The guest kept its connections."
}

// testEntry returns the entry for a drill, a qualification, or a test switchover that was not carried out.
func testEntry(e *audit.Event) (Entry, bool) {
	entry := Entry{At: e.Time, Records: []Record{record(string(e.Kind), e)}}
	switch e.Kind {
	case audit.Drill:
		outcome := text(e, "outcome")
		entry.Kind, entry.Passed = Drill, outcome == "passed"
		entry.Test = entry.Passed || outcome == "failed" // an aborted drill proves nothing about the guest
		entry.Outcome = fmt.Sprintf("%s on %s", outcome, e.Host)
		if why := cmp.Or(text(e, "reason"), text(e, "text")); why != "" {
			entry.Outcome += ": " + trimPeriod(why)
		}
	case audit.Qualification:
		q, _ := read[struct {
			Verdict, Summary string
			Machines         []string
		}](e)
		entry.Kind, entry.Test = Qualification, len(q.Machines) > 1 && q.Verdict != "incomplete" // a single machine cannot test failover
		entry.Passed = entry.Test && q.Verdict == "fit"
		entry.Outcome = fmt.Sprintf("%s (%s), by %s: %s", q.Verdict, strings.Join(q.Machines, ", "), person(e), trimPeriod(q.Summary))
	case audit.Operator:
		o, _ := read[Request](e)
		entry.Kind, entry.Test, entry.Records[0].Of = Switchover, true, "order"
		entry.Outcome = fmt.Sprintf("requested by %s, with no record of completion; “%s”", person(e), o.Drill)
		return entry, o.Drill != ""
	default:
		return entry, false
	}
	return entry, true
}

// lastTested describes when failover was last tested. entries must be sorted newest first.
func lastTested(entries []Entry) (string, time.Time) {
	last := slices.IndexFunc(entries, func(e Entry) bool { return e.Test })
	if last < 0 {
		return "No failover test is recorded: no drill, test switchover or pair qualification.", time.Time{}
	}
	e := entries[last]
	s := fmt.Sprintf("Failover was last tested on %s, by a %s", When(e.At), e.Kind)
	switch good := slices.IndexFunc(entries, func(e Entry) bool { return e.Passed }); {
	case good == last:
		s += ", which passed."
	case good < 0:
		s += ", which did not pass. No test has passed yet."
	default:
		s += fmt.Sprintf(", which did not pass. The last one that did was a %s on %s.", entries[good].Kind, When(entries[good].At))
	}
	return s, e.At
}
