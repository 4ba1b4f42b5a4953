package peers

import (
	"context"
	"encoding/json"
	"fmt"
	"iter"
	"slices"
	"time"

	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// Oversees says whether this member follows all hosts and guests: it is one of consensus.Node.Overseers, or none of those answers it. Any other
// follows its own guests, and asks the rest of the cluster when somebody looks.
func (r *Reports) Oversees() bool {
	some := r.client.node.Overseers()
	if some == nil || slices.Contains(some, r.Name) {
		return true
	}
	since := time.Now().Add(-r.Standby)
	return !slices.ContainsFunc(some, func(name string) bool { return !r.heard.lost(name, since) })
}

// Followed are the guests of which this member knows at any time how they are.
func (r *Reports) Followed() iter.Seq[*raftstate.Assignment] {
	if r.Oversees() {
		return r.client.node.EachGuest()
	}
	return func(yield func(*raftstate.Assignment) bool) {
		for a := range r.client.node.GuestsOf(r.Name) {
			if (a.Primary.Host == r.Name || a.Replica.Host == r.Name || !a.Runs() && a.CurrentDisk.Host == r.Name) && !yield(a) {
				return
			}
		}
	}
}

// AskOverseer passes a question on that takes all hosts or guests to answer. It reports false if this member has to answer it itself: it oversees,
// or has got no answer.
func (r *Reports) AskOverseer(ctx context.Context, what string, in, out any) bool {
	if r.Oversees() {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, AnswerTime)
	defer cancel()
	// The oldest voters come first, and have the longest memory.
	return slices.ContainsFunc(r.client.node.Overseers(), func(name string) bool {
		return r.heard.answers(name) && r.client.Ask(ctx, name, what, in, out) == nil
	})
}

// RelayedCall is the question for what another member has said last.
const RelayedCall = "hearsay"

type relayedReports struct {
	Info HostInfo      `json:"info"`
	Age  time.Duration `json:"age"` // 0: it was never heard
}

// AnswerRelayed answers HearsayCall.
func (r *Reports) AnswerRelayed(_ context.Context, _ pki.Peer, body []byte) (any, error) {
	var member string
	if err := json.Unmarshal(body, &member); err != nil {
		return nil, fmt.Errorf("invalid query: %w", err)
	}
	w := r.heard.whole(member)
	if w.asked.IsZero() {
		return relayedReports{}, nil
	}
	return relayedReports{w.info.steady(), time.Since(w.asked)}, nil
}

// relayedTime bounds the wait for it: somebody waits for a status.
const relayedTime = 300 * time.Millisecond

// borrow takes from an overseer what a member has said last that does not answer now. Without that, whoever has not followed the member could not
// tell a daemon that restarts from a host that is lost, nor say since when it is.
func (r *Reports) borrow(ctx context.Context, member string) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), relayedTime)
	defer cancel()
	var h relayedReports
	if asked := time.Now(); r.AskOverseer(ctx, RelayedCall, member, &h) && h.Age > 0 {
		h.Info.Name = member
		r.heard.heard(h.Info, asked.Add(-h.Age))
	}
}
