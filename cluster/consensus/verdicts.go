package consensus

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// verdictTTL is how long the leader caches a verdict for late duplicates. Even later ones become log entries, which
// the state machine recognizes as duplicates.
const verdictTTL = 5 * time.Second

// verdictCache caches the verdicts on the proposals that the leader has recently appended to its log.
//
// A waiting proposer tries more routes, and each delivers a duplicate. If all of them became entries, a slow cluster
// would have several times the load, and would stay slow.
type verdictCache struct{ bySignature sync.Map }

// submission is the outcome of one proposal.
type submission struct {
	done    chan struct{}
	verdict raftstate.Verdict
	err     error
}

// submitOnce submits a proposal whose signature has been verified. For a duplicate it returns the original's verdict, which
// to the proposer looks like a slow response. The signature distinguishes duplicates from separate proposals with equal
// content, of which only one may be applied.
func (c *verdictCache) submitOnce(ctx context.Context, s pki.Signed, submit func() (raftstate.Verdict, error)) (raftstate.Verdict, error) {
	for key := string(s.Signature) + string(s.Body); ; {
		found, duplicate := c.bySignature.LoadOrStore(key, &submission{done: make(chan struct{})})
		first, _ := found.(*submission)
		if !duplicate {
			if first.verdict, first.err = submit(); first.err == nil {
				time.AfterFunc(verdictTTL, func() { c.bySignature.Delete(key) })
			} else {
				c.bySignature.Delete(key)
			}
			close(first.done)
			return first.verdict, first.err
		}
		select {
		case <-ctx.Done():
			return raftstate.Verdict{}, fmt.Errorf("%w: no response from Raft: %w", ErrUnknown, ctx.Err())
		case <-first.done:
			if first.err == nil { // otherwise retry: the failure may be specific to the other copy's route
				return first.verdict, nil
			}
		}
	}
}
