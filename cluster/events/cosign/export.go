package cosign

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/audit/archive"
	"github.com/pollux-ha/pollux/audit/seal"
	"github.com/pollux-ha/pollux/cluster/pki"
)

const (
	// cosignTimeout is how long an export waits for cosignatures of the events that it has just caused.
	cosignTimeout = 10 * time.Second
	// maxConfirmedHeads is how many heads fit in the event with which a member confirms an archive.
	maxConfirmedHeads = 250
)

// exportOptions describes a requested archive.
type exportOptions struct {
	ID       string `json:"id"`
	For      string `json:"for"`
	Operator string `json:"operator"`
}

// Export builds an archive of all logs. First each live member logs the auditor's label and the heads that it holds. So
// an earlier state cannot be passed off as current, and this member cannot omit anything.
func (n *Cosigner) Export(ctx context.Context, label, operator string) (*archive.Contents, error) {
	w := exportOptions{ID: rand.Text(), For: label, Operator: operator}
	if err := n.ready(ctx); err != nil {
		return nil, err
	}
	n.scrub(ctx)
	if _, err := n.confirm(ctx, n.Member, w); err != nil {
		return nil, err
	}
	var mu sync.Mutex
	var failed error
	n.forEachLivePeer(func(member string) {
		var a headsResponse
		if n.ask(ctx, member, ConfirmCall, w, &a) != nil {
			return // the archive shows that it has not confirmed
		}
		if err := n.syncCopies(ctx, member, slices.Concat(a.Own, a.Copies), true); err != nil && !isPeerError(err) {
			mu.Lock()
			defer mu.Unlock()
			failed = err
		}
	})
	if failed != nil {
		return nil, fmt.Errorf("copy the logs of the other members: %w", failed)
	}
	n.awaitCosigned(ctx)
	n.forEachLivePeer(func(member string) { // collect the cosignatures that they have given each other
		var a headsResponse
		if n.ask(ctx, member, HeadsCall, headsRequest{Key: n.key.String(), All: true}, &a) == nil {
			_ = n.syncCopies(ctx, member, slices.Concat(a.Own, a.Copies), false)
		}
	})
	c := &archive.Contents{ID: w.ID, Signer: n.key, Keys: n.cosigners()}
	for _, b := range n.sealedLogs() {
		l, err := n.pack(ctx, b, c.Keys)
		if err != nil {
			return nil, fmt.Errorf("read the heads of %s: %w", b.name.Dir(), err)
		}
		c.Logs = append(c.Logs, l)
	}
	return c, ctx.Err()
}

// forEachLivePeer calls do concurrently for all other live members, and waits.
func (n *Cosigner) forEachLivePeer(do func(member string)) {
	var all sync.WaitGroup
	for _, o := range n.Others() {
		if o.Alive {
			all.Go(func() { do(o.Name) })
		}
	}
	all.Wait()
}

// awaitCosigned waits up to cosignTimeout until everything that this member has sealed so far is cosigned.
func (n *Cosigner) awaitCosigned(ctx context.Context) {
	if !slices.ContainsFunc(n.Others(), func(o Peer) bool { return o.Alive }) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, cosignTimeout)
	defer cancel()
	for _, o := range n.feeds {
		n.mu.Lock()
		b := n.own[o.kind].sealed
		n.mu.Unlock()
		if b != nil {
			size := b.state().size()
			n.await(ctx, func() bool { return b.state().cosignedHead.IsCosigned() && b.state().cosignedHead.Size >= size })
		}
	}
}

func (n *Cosigner) pack(ctx context.Context, b *sealedLog, keys []seal.Key) (archive.Log, error) {
	kept, err := b.keptHeads()
	s := b.state()
	bySize := map[int64]seal.Head{}
	for _, h := range append(kept, s.cosignedHead, s.head) {
		if err := ctx.Err(); err != nil {
			return archive.Log{}, err
		}
		if h.Log != b.name || h.Size > s.size() || !b.key.HasSigned(h.Signed) {
			continue
		}
		h, _ = h.Cosigners(keys)
		if earlier, has := bySize[h.Size]; has && earlier.Point == h.Point {
			h = earlier.With(h.Sigs...)
		}
		bySize[h.Size] = h
	}
	heads := slices.SortedFunc(maps.Values(bySize), func(a, b seal.Head) int { return cmp.Compare(a.Size, b.Size) })
	return archive.Log{Key: b.key, Heads: heads, Bytes: s.end.offset, Records: b.records(s, 0)}, err
}

// AnswerConfirm handles ConfirmCall.
func (n *Cosigner) AnswerConfirm(ctx context.Context, from pki.Peer, body []byte) (any, error) {
	var w exportOptions
	if err := json.Unmarshal(body, &w); err != nil {
		return nil, fmt.Errorf("invalid query: %w", err)
	}
	if len(w.For) > MaxTextBytes || len(w.ID) > MaxTextBytes {
		return nil, fmt.Errorf("an archive's label is limited to %d bytes", MaxTextBytes)
	}
	return n.confirm(ctx, from.Name, w)
}

// confirm logs and seals a request for an archive, and returns all heads.
func (n *Cosigner) confirm(ctx context.Context, via string, w exportOptions) (*headsResponse, error) {
	if err := n.ready(ctx); err != nil {
		return nil, err
	}
	// Compare in full, so that the archive reflects even the latest tampering with the files.
	for _, o := range n.feeds {
		if err := n.feed(ctx, o, true); err != nil {
			return nil, err
		}
	}
	var heads []string
	all := n.sealedLogs()
	for _, current := range []bool{true, false} {
		for _, b := range all {
			if n.isCurrent(b) == current && len(heads) < maxConfirmedHeads {
				heads = append(heads, b.state().head.Point.String())
			}
		}
	}
	detail := map[string]any{"what": seal.Exported, "archive": w.ID, "for": w.For, "heads": heads}
	err := n.flushEvents(ctx)
	if err == nil {
		err = n.Events.Append(ctx, n.operatorEvent(ctx, audit.LogUsed, via, w.Operator, detail))
	}
	if err != nil {
		return nil, fmt.Errorf("no archive was created, because the event log of %s can't be written; another member may do it: %w", n.Member, err)
	}
	if err := n.feed(ctx, n.feeds[0], false); err != nil {
		return nil, err
	}
	return n.heads(via, true), nil
}
