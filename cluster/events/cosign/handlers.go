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

// Names of the RPCs between cosigners.
const (
	HeadsCall   = "seal-heads"
	RecordsCall = "seal-records"
	ConfirmCall = "seal-confirm"
	AcceptCall  = "seal-accept"
)

// batchBytes is the size of the records in one response, which may exceed it by one record.
const batchBytes = 1 << 20

// headsRequest asks for the heads of a member's own logs, and of its copies of the requester's.
type headsRequest struct {
	Key string `json:"key"` // the requester's key
	// Known is the State of the last response. The response is delayed until the state differs.
	Known string `json:"known,omitempty"`
	All   bool   `json:"all,omitempty"` // also the heads of third members
	// Mine is true if the requester keeps no copies, so only changes to its own logs end the wait.
	Mine bool `json:"mine,omitempty"`
}

type headsResponse struct {
	Key string `json:"key"`
	// Own are the logs that the member currently writes, and Copies the others.
	Own    []signed     `json:"own"`
	Copies []signed     `json:"copies"`
	Counts []seal.Count `json:"counts,omitempty"`
	// Stuck is why Own may lag behind the member's files.
	Stuck string `json:"stuck,omitempty"`
	State string `json:"state"`
}

// AnswerHeads handles HeadsCall.
func (n *Cosigner) AnswerHeads(ctx context.Context, from pki.Peer, body []byte) (any, error) {
	var q headsRequest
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
	n.learnKey(key, from.JoinSerial())
	ctx, cancel := context.WithTimeout(ctx, n.Timing.LongPoll)
	defer cancel()
	n.await(ctx, func() bool { return n.etagFor(from.Name, q.Mine) != q.Known })
	state := n.etagFor(from.Name, q.Mine) // before the heads, so that a change in between is reported again
	a := n.heads(from.Name, q.All)
	a.State = state
	return a, nil
}

// etagFor returns a hash that changes whenever there is news for a requester. It must be cheap, because every new head
// recomputes it for each waiting request.
func (n *Cosigner) etagFor(requester string, mine bool) string {
	state := sha256.New()
	for _, b := range n.sealedLogsOf(requester) {
		fmt.Fprint(state, b.state().head.Text)
	}
	if !mine {
		n.mu.Lock()
		for _, o := range n.feeds {
			if f := n.own[o.kind]; f.sealed != nil {
				fmt.Fprint(state, f.sealed.state().head.Text)
			}
		}
		fmt.Fprint(state, n.counts, n.stuckReason())
		n.mu.Unlock()
	}
	return fmt.Sprintf("%x", state.Sum(nil)[:16])
}

// stuckReason returns why this member's heads may lag behind its files, or "". The caller holds mu.
func (n *Cosigner) stuckReason() (why string) {
	for _, o := range n.feeds {
		switch f := n.own[o.kind]; {
		case f.err != nil:
			why = f.err.Error()
		case f.sealed == nil || time.Since(f.at) > n.Timing.SilenceTimeout/5:
			why = "it is still reading its files, or its disk hangs"
		}
	}
	return why
}

func (n *Cosigner) heads(requester string, all bool) *headsResponse {
	a, own := &headsResponse{Key: n.key.String()}, map[*sealedLog]bool{}
	n.mu.Lock()
	a.Counts, a.Stuck = n.counts, n.stuckReason() // before the heads, which cover the summaries of removed counts
	for _, o := range n.feeds {
		if b := n.own[o.kind].sealed; b != nil {
			a.Own, own[b] = append(a.Own, b.signed(b.state().head)), true
		}
	}
	n.mu.Unlock()
	if all {
		requester = ""
	}
	for _, b := range n.sealedLogsOf(requester) {
		if !own[b] {
			a.Copies = append(a.Copies, b.signed(b.state().head))
		}
	}
	return a
}

// recordsRequest asks for the records of a log in [From, To), counted from 0.
type recordsRequest struct {
	Log  string `json:"log"`
	From int64  `json:"from"`
	To   int64  `json:"to"`
}

// recordsResponse holds the first of those records, each with its newline.
type recordsResponse struct {
	Lines []byte `json:"lines"`
}

// AnswerRecords handles RecordsCall.
func (n *Cosigner) AnswerRecords(ctx context.Context, _ pki.Peer, body []byte) (any, error) {
	var q recordsRequest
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
	done, err := acquire(ctx, n.reading)
	if err != nil {
		return nil, err
	}
	defer done()
	var a recordsResponse
	for record, err := range b.records(b.state(), q.From) {
		if err != nil {
			n.discardIfDamaged(err, b)
			return nil, fmt.Errorf("read %s at %s: %w", name.Dir(), n.Member, err)
		}
		a.Lines = append(append(a.Lines, record...), '\n')
		if q.From++; q.From == q.To || len(a.Lines) >= batchBytes {
			break
		}
	}
	return a, nil
}
