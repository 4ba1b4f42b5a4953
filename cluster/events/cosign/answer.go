package cosign

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"time"

	"github.com/pollux-ha/pollux/audit/seal"
	"github.com/pollux-ha/pollux/cluster/pki"
)

// The questions that members ask each other.
const (
	HeadsCall   = "seal-heads"
	RecordsCall = "seal-records"
	ConfirmCall = "seal-confirm"
	AcceptCall  = "seal-accept"
)

// batchBytes is how much an answer has of records, and at most one record more.
const batchBytes = 1 << 20

// headsQuestion asks for the heads of a member's own logs, and for those that it holds of the asker's.
type headsQuestion struct {
	Key string `json:"key"` // the asker's
	// Known is the state of the last answer. While that holds, the next one waits.
	Known string `json:"known,omitempty"`
	All   bool   `json:"all,omitempty"` // also the heads of third members
	// Mine says that the asker keeps no copies: only what the member holds of the asker's logs is news to him.
	Mine bool `json:"mine,omitempty"`
}

type headsAnswer struct {
	Key string `json:"key"`
	// Own are the logs that its files feed now, and Copies the others.
	Own    []signed     `json:"own"`
	Copies []signed     `json:"copies"`
	Counts []seal.Count `json:"counts,omitempty"`
	// Stuck says why Own may lack what its files have.
	Stuck string `json:"stuck,omitempty"`
	State string `json:"state"`
}

// AnswerHeads answers HeadsCall.
func (n *Cosigner) AnswerHeads(ctx context.Context, from pki.Peer, body []byte) (any, error) {
	var q headsQuestion
	if err := json.Unmarshal(body, &q); err != nil {
		return nil, fmt.Errorf("invalid query: %w", err)
	}
	if err := n.ready(ctx); err != nil {
		return nil, err
	}
	key, err := seal.ParseKey(q.Key)
	if err != nil || key.Member() != from.Name || key.Log(seal.Events, 1).Cluster != n.Cluster {
		return nil, fmt.Errorf("%s has not presented its own key", from.Name)
	}
	n.meet(key, from.JoinSerial())
	ctx, cancel := context.WithTimeout(ctx, n.Pace.Wait)
	defer cancel()
	n.await(ctx, func() bool { return n.stateFor(from.Name, q.Mine) != q.Known })
	state := n.stateFor(from.Name, q.Mine) // before the heads: what comes in between is news once more
	a := n.heads(from.Name, q.All)
	a.State = state
	return a, nil
}

// stateFor changes with all that is news to an asker. Each new head has it made for everybody who waits, so it is cheap.
func (n *Cosigner) stateFor(asker string, mine bool) string {
	state := sha256.New()
	for _, b := range n.sealedLogsOf(asker) {
		fmt.Fprint(state, b.state().head.Text)
	}
	if !mine {
		n.mu.Lock()
		for _, o := range n.feeds {
			if f := n.own[o.kind]; f.book != nil {
				fmt.Fprint(state, f.book.state().head.Text)
			}
		}
		fmt.Fprint(state, n.counts, n.stuck())
		n.mu.Unlock()
	}
	return fmt.Sprintf("%x", state.Sum(nil)[:16])
}

// stuck says why this member's heads may lack what its files have; "": they don't. mu is held.
func (n *Cosigner) stuck() (why string) {
	for _, o := range n.feeds {
		switch f := n.own[o.kind]; {
		case f.err != nil:
			why = f.err.Error()
		case f.book == nil || time.Since(f.at) > n.Pace.Silence/5:
			why = "it is still reading its files, or its disk hangs"
		}
	}
	return why
}

func (n *Cosigner) heads(asker string, all bool) *headsAnswer {
	a, own := &headsAnswer{Key: n.key.String()}, map[*sealedLog]bool{}
	n.mu.Lock()
	a.Counts, a.Stuck = n.counts, n.stuck() // before the heads, which have the sums of those that are gone
	for _, o := range n.feeds {
		if b := n.own[o.kind].book; b != nil {
			a.Own, own[b] = append(a.Own, b.signed(b.state().head)), true
		}
	}
	n.mu.Unlock()
	if all {
		asker = ""
	}
	for _, b := range n.sealedLogsOf(asker) {
		if !own[b] {
			a.Copies = append(a.Copies, b.signed(b.state().head))
		}
	}
	return a
}

// recordsQuestion asks for the records of a log from one on and before another, counted from 0.
type recordsQuestion struct {
	Log  string `json:"log"`
	From int64  `json:"from"`
	To   int64  `json:"to"`
}

// recordsAnswer has the first of them, each with its newline.
type recordsAnswer struct {
	Lines []byte `json:"lines"`
}

// AnswerRecords answers RecordsCall.
func (n *Cosigner) AnswerRecords(ctx context.Context, _ pki.Peer, body []byte) (any, error) {
	var q recordsQuestion
	if err := json.Unmarshal(body, &q); err != nil {
		return nil, fmt.Errorf("invalid query: %w", err)
	}
	name, err := seal.ParseName(q.Log)
	if err != nil {
		return nil, err
	}
	b := n.find(name)
	if b == nil || q.From < 0 || q.To <= q.From || q.To > b.state().size() {
		return nil, fmt.Errorf("%s does not have the records %d to %d of %s", n.Member, q.From, q.To, name.Dir())
	}
	done, err := take(ctx, n.reading)
	if err != nil {
		return nil, err
	}
	defer done()
	var a recordsAnswer
	for record, err := range b.records(b.state(), q.From) {
		if err != nil {
			n.discardIf(err, b)
			return nil, fmt.Errorf("read %s at %s: %w", name.Dir(), n.Member, err)
		}
		a.Lines = append(append(a.Lines, record...), '\n')
		if q.From++; q.From == q.To || len(a.Lines) >= batchBytes {
			break
		}
	}
	return a, nil
}
