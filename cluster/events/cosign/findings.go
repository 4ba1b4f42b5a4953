package cosign

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/audit/seal"
	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/cluster/operations/origin"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

// Kinds of findings about a member's log.
const (
	shorter      = "shorter"
	otherRecords = "other-records"
	abandoned    = "given-up"
	wentBack     = "went-back"
	otherKey     = "other-key"
	countsLost   = "counts-lost"
)

// addFinding raises an alarm about a log's owner, and logs the reason with the owner's signed heads as proof.
func (n *Cosigner) addFinding(log seal.Name, what, text string, proof ...seal.Head) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.addFindingLocked(log, what, text, proof...)
}

func (n *Cosigner) addFindingLocked(log seal.Name, what, text string, proof ...seal.Head) {
	id := log.Dir() + " " + what
	if slices.ContainsFunc(n.memory.Findings, func(f Finding) bool { return f.ID == id }) {
		return
	}
	n.memory.Findings = appendBounded(n.memory.Findings, Finding{ID: id, Member: log.Member, Text: text, At: time.Now()})
	n.Log.Error("a member's log contradicts its signed head", zap.String("what", text))
	detail := map[string]any{"member": log.Member, "reason": text}
	var heads []string
	for _, h := range proof {
		bare, _ := h.Cosigners(nil)
		heads = append(heads, string(bare.Bytes()))
		detail["heads"] = heads
	}
	n.noteLocked(seal.Rewritten, detail)
}

func (n *Cosigner) addForkFinding(b *sealedLog, shown seal.Head) {
	if s := b.state(); s != nil {
		n.addFinding(b.name, otherRecords, fmt.Sprintf("%s has signed other records of %s than the %d that %s holds", b.name.Member, b.name.Dir(), s.size(), n.Member), s.head, shown)
	}
}

// trackCurrent records which log a member writes. It returns false if the member had already abandoned that log.
func (n *Cosigner) trackCurrent(log seal.Name) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	m := n.memory.Members[log.Member]
	was := m.current(log.Kind)
	switch {
	case log == was:
		return true
	case log.Number < was.Number:
		n.addFindingLocked(was, wentBack, fmt.Sprintf("%s has gone back from %s to an earlier log", log.Member, was.Dir()))
		return false
	case was.Number > 0:
		var proof []seal.Head
		var size int64
		if b := n.logs[was]; b != nil && b.state() != nil {
			proof, size = append(proof, b.state().head), b.state().size()
		}
		n.addFindingLocked(was, abandoned, fmt.Sprintf("the %s of %s are no longer what it had signed: it has abandoned %s, whose %d records are kept, and has started number %d",
			log.Kind, log.Member, was.Dir(), size, log.Number), proof...)
	}
	if m.Logs[log.Kind], n.dirty = log.Number, true; log.Kind == seal.Events {
		m.Counts = nil
	}
	return true
}

// summaryLookback is how many bytes before the end of a log a count's summary may be while the count is still reported.
// A crash can occur between writing the summary and removing the count.
const summaryLookback = 1 << 20

// verifyCounts checks that every repeated event that a member had counted is still counted, or is summarized in its
// log.
func (n *Cosigner) verifyCounts(ctx context.Context, b *sealedLog, shown []seal.Count) error {
	n.mu.Lock()
	m := n.memory.Members[b.name.Member]
	before := m.Counts
	n.mu.Unlock()
	s := b.state()
	var now, gone []count
	for _, c := range shown {
		now = append(now, count{c, s.end.offset})
	}
	from := s.end.offset
	for _, old := range before {
		if i := slices.IndexFunc(now, func(c count) bool { return c.Covers(old.Count) }); i >= 0 {
			now[i].Offset = old.Offset
		} else {
			gone, from = append(gone, old), min(from, old.Offset)
		}
	}
	if len(gone) > 0 {
		for record, err := range b.read(max(0, from-summaryLookback), s.end.offset) {
			if err != nil {
				return err
			}
			if sum, is := seal.SumOf(record); is {
				gone = slices.DeleteFunc(gone, func(c count) bool { return sum.Covers(c.Count) })
			}
		}
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	// A watch is canceled under this lock before the next one starts, which may have verified a later response by now.
	if err := ctx.Err(); err != nil {
		return err
	}
	if len(gone) > 0 {
		var events uint64
		for _, c := range gone {
			events += c.Count.Count
		}
		c := gone[0]
		n.addFindingLocked(b.name, fmt.Sprint(countsLost, " ", c.First.UnixNano()), fmt.Sprintf("%s had counted %d repeated events that its log does not summarize: %d of the kind %s since %s",
			b.name.Member, events, c.Count.Count, textfmt.Short(c.Kind, 40), c.First.UTC().Format(time.RFC3339)))
	}
	if !slices.EqualFunc(before, now, func(a, b count) bool { return a.Covers(b.Count) && b.Covers(a.Count) }) {
		m.Counts, n.dirty = now, true
	}
	return nil
}

// MaxTextBytes limits an operator's text about an archive or a finding.
const MaxTextBytes = 500

// acceptance is an operator's acceptance of the findings about a member.
type acceptance struct {
	Member   string `json:"member"`
	Reason   string `json:"reason"`
	Operator string `json:"operator"`
}

// Accepted is the number of findings about a member that were accepted, and the members that were not reached. Those
// keep their findings.
type Accepted struct {
	Findings int
	Away     []string
}

// Accept clears the alarms about a member's logs so far, on all live members. The event log records remain.
func (n *Cosigner) Accept(ctx context.Context, member, reason, operator string) (all Accepted, err error) {
	a := acceptance{member, reason, operator}
	if all.Findings, err = n.accept(ctx, n.Member, a); err != nil {
		return all, err
	}
	for _, o := range n.Others() {
		var findings int
		if o.Name != member && (!o.Alive || n.ask(ctx, o.Name, AcceptCall, a, &findings) != nil) {
			all.Away = append(all.Away, o.Name)
		}
		all.Findings += findings
	}
	return all, nil
}

// AnswerAccept handles AcceptCall.
func (n *Cosigner) AnswerAccept(ctx context.Context, from pki.Peer, body []byte) (any, error) {
	var a acceptance
	if err := json.Unmarshal(body, &a); err != nil {
		return nil, fmt.Errorf("invalid request: %w", err)
	}
	return n.accept(ctx, from.Name, a)
}

// WouldAccept is the dry run of Accept. It counts only this member's findings.
func (n *Cosigner) WouldAccept(ctx context.Context, member string) (all Accepted, err error) {
	open, err := n.unaccepted(ctx, n.Member, member)
	if all.Findings = len(open); err == nil && n.hasWithheld(ctx, member) {
		all.Findings++
	}
	return all, err
}

// unaccepted lists the findings about a member that a request made at via would accept.
func (n *Cosigner) unaccepted(ctx context.Context, via, member string) ([]string, error) {
	if via == member {
		return nil, fmt.Errorf("%w: a member can't clear the alarms about its own log: run this command on another one", errdefs.ErrRefused)
	}
	if err := n.ready(ctx); err != nil {
		return nil, err
	}
	var open []string
	n.mu.Lock()
	for _, f := range n.memory.Findings {
		if f.Member == member && !f.Accepted {
			open = append(open, f.ID)
		}
	}
	n.mu.Unlock()
	return open, nil
}

func (n *Cosigner) accept(ctx context.Context, via string, a acceptance) (int, error) {
	open, err := n.unaccepted(ctx, via, a.Member)
	if err != nil {
		return 0, err
	}
	err = n.flushEvents(ctx) // log the findings before their acceptance
	findings := len(open)
	if n.hasWithheld(ctx, a.Member) {
		findings++
	}
	if findings == 0 {
		return 0, nil
	}
	if err == nil {
		err = n.Events.Append(ctx, n.operatorEvent(ctx, audit.LogSeal, via, a.Operator, map[string]any{"what": seal.Accepted, "name": a.Member, "reason": textfmt.Short(a.Reason, 4*MaxTextBytes)}))
	}
	if err != nil {
		return 0, fmt.Errorf("not done, because the event log of %s can't be written: %w", n.Member, err)
	}
	n.mu.Lock()
	for i, f := range n.memory.Findings {
		n.memory.Findings[i].Accepted = f.Accepted || slices.Contains(open, f.ID)
	}
	n.dirty = true
	n.mu.Unlock()
	return findings, n.save(ctx)
}

// hasWithheld reports whether this member has logged that another one withheld its heads, and that has not been
// accepted since. The alarm clears by itself, but the record stays in every archive.
func (n *Cosigner) hasWithheld(ctx context.Context, member string) bool {
	last := audit.Query{Filter: audit.Filter{Kinds: []audit.Kind{audit.LogSeal}}, Newest: 1, Keep: func(e audit.Event) bool {
		return e.Detail["what"] == seal.Withheld && e.Detail["member"] == member || e.Detail["what"] == seal.Accepted && e.Detail["name"] == member
	}}
	for e, err := range n.History.Events(ctx, last) {
		if err == nil { // a log that can't be read has its own alarm
			return e.Detail["what"] == seal.Withheld
		}
	}
	return false
}

// operatorEvent returns the event for an operator's request made at via. If that is another member, it is the actor,
// because the operator's name is only its claim.
func (n *Cosigner) operatorEvent(ctx context.Context, kind audit.Kind, via, operator string, detail map[string]any) audit.Event {
	origin.Of(ctx).AddTo(detail)
	if via != n.Member {
		detail["member"], detail["operator"], operator = via, textfmt.Short(operator, MaxTextBytes), auth.MemberPrefix+via
	}
	return audit.Event{Kind: kind, Actor: operator, Detail: detail}
}
