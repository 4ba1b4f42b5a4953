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

// Oversees reports whether this member follows all hosts and guests: it is one of consensus.Node.Monitors, or none of
// those responds to it. Any other member follows only its own guests, and queries the rest of the cluster on demand.
func (r *Reports) Oversees() bool {
	overseers := r.client.node.Monitors()
	if overseers == nil || slices.Contains(overseers, r.Name) {
		return true
	}
	since := time.Now().Add(-r.Standby)
	return !slices.ContainsFunc(overseers, func(name string) bool { return !r.cache.lost(name, since) })
}

// Followed returns the guests whose health this member always knows.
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

// AskOverseer forwards a query that needs all hosts or guests to an overseer. It returns false if this member has to
// answer it itself, because it is an overseer or got no response.
func (r *Reports) AskOverseer(ctx context.Context, what string, in, out any) bool {
	if r.Oversees() {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, ResponseTimeout)
	defer cancel()
	// The oldest voters come first, and have the longest memory.
	return slices.ContainsFunc(r.client.node.Monitors(), func(name string) bool {
		return r.cache.responding(name) && r.client.Ask(ctx, name, what, in, out) == nil
	})
}

// RelayedCall is the name of the RPC that requests another member's last known report.
const RelayedCall = "hearsay"

type relayedReports struct {
	Info HostInfo      `json:"info"`
	Age  time.Duration `json:"age"` // 0 if no report was ever received
}

// AnswerRelayed handles RelayedCall.
func (r *Reports) AnswerRelayed(_ context.Context, _ pki.Peer, body []byte) (any, error) {
	var member string
	if err := json.Unmarshal(body, &member); err != nil {
		return nil, fmt.Errorf("invalid query: %w", err)
	}
	w := r.cache.latestFull(member)
	if w.asked.IsZero() {
		return relayedReports{}, nil
	}
	return relayedReports{w.info.steady(), time.Since(w.asked)}, nil
}

// relayTimeout limits the wait for a relayed report, because a user is waiting for a status.
const relayTimeout = 300 * time.Millisecond

// fetchRelayed gets the last report of an unresponsive member from an overseer. Without it, a member that has not
// followed that one could not distinguish a restarting daemon from a lost host, nor know since when it is lost.
func (r *Reports) fetchRelayed(ctx context.Context, member string) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), relayTimeout)
	defer cancel()
	var h relayedReports
	if asked := time.Now(); r.AskOverseer(ctx, RelayedCall, member, &h) && h.Age > 0 {
		h.Info.Name = member
		r.cache.store(h.Info, asked.Add(-h.Age))
	}
}
