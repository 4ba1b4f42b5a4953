package consensus

import (
	"context"
	"time"

	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// ChangeAccess makes or removes a user of the API. Its errors are those of Propose.
func (n *Node) ChangeAccess(ctx context.Context, c auth.Change) (raftstate.Verdict, error) {
	return n.submit(ctx, entry{Access: &c})
}

// Users returns the users of the API that this member's own log has led to, by name.
func (n *Node) Users() []auth.User {
	n.fsm.mu.RLock()
	defer n.fsm.mu.RUnlock()
	return n.fsm.access.List()
}

// Fewer is closed as soon as a user or a session may do less than before. Ask anew then: it does not say who.
func (n *Node) Fewer() <-chan struct{} {
	n.fsm.mu.Lock()
	defer n.fsm.mu.Unlock()
	if n.fsm.fewer == nil {
		n.fsm.fewer = make(chan struct{})
	}
	return n.fsm.fewer
}

// TellFewer has those who wait for Fewer ask anew: this member takes something no more that the others still take.
func (n *Node) TellFewer() {
	n.fsm.mu.Lock()
	defer n.fsm.mu.Unlock()
	n.fsm.tellFewer()
}

// Who finds the user that a token belongs to. Its errors are those of auth.Table.Who.
func (n *Node) Who(t auth.Token) (auth.User, error) {
	n.fsm.mu.RLock()
	defer n.fsm.mu.RUnlock()
	return n.fsm.access.Who(t, time.Now())
}

// SignedBy tells which user has signed something.
func (n *Node) SignedBy(purpose string, s auth.Signed) (auth.User, error) {
	if len(s.Session) > 0 {
		return n.judge().Signer(purpose, s, time.Now())
	}
	n.fsm.mu.RLock()
	defer n.fsm.mu.RUnlock()
	return n.fsm.access.Open(purpose, s, time.Now())
}
