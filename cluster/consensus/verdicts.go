package consensus

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// verdictStays is how long a leader remembers a verdict for copies that are late. Still later ones become entries, which the pact knows for duplicates.
const verdictStays = 5 * time.Second

// verdicts are those on the proposals that a leader has put into its log lately.
//
// A proposer that waits tries further ways, and each brings a copy. If all of them became entries, a cluster that is slow would have several times as
// much to decide, and stay slow.
type verdicts struct{ bySignature sync.Map }

// submission is what becomes of one proposal.
type submission struct {
	done    chan struct{}
	verdict raftstate.Verdict
	err     error
}

// decide submits a proposal whose signature has been checked, or returns the verdict on a copy of it: to the proposer that is an answer that
// took longer. The signature tells copies from equal proposals, of which only one may be applied.
func (all *verdicts) decide(ctx context.Context, s pki.Signed, submit func() (raftstate.Verdict, error)) (raftstate.Verdict, error) {
	for key := string(s.Signature) + string(s.Body); ; {
		found, isCopy := all.bySignature.LoadOrStore(key, &submission{done: make(chan struct{})})
		first, _ := found.(*submission)
		if !isCopy {
			if first.verdict, first.err = submit(); first.err == nil {
				time.AfterFunc(verdictStays, func() { all.bySignature.Delete(key) })
			} else {
				all.bySignature.Delete(key)
			}
			close(first.done)
			return first.verdict, first.err
		}
		select {
		case <-ctx.Done():
			return raftstate.Verdict{}, fmt.Errorf("%w: no response from Raft: %w", ErrUnknown, ctx.Err())
		case <-first.done:
			if first.err == nil { // else the way of that copy may have broken, and not this one
				return first.verdict, nil
			}
		}
	}
}
