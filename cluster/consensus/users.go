package consensus

import (
	"context"
	"time"

	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// ChangeAccess adds, changes or removes an API user. Its errors are those of Propose.
func (n *Node) ChangeAccess(ctx context.Context, c auth.Change) (raftstate.Verdict, error) {
	return n.submit(ctx, entry{Access: &c})
}

// Users returns the API users from this member's local state.
func (n *Node) Users() []auth.User {
	n.fsm.mu.RLock()
	defer n.fsm.mu.RUnlock()
	return n.fsm.access.List()
}

// PermissionsReduced returns a channel that is closed as soon as a user or session may have lost permissions. It does
// not identify which one, so callers must check their authorization again.
func (n *Node) PermissionsReduced() <-chan struct{} {
	n.fsm.mu.Lock()
	defer n.fsm.mu.Unlock()
	if n.fsm.permissionsReduced == nil {
		n.fsm.permissionsReduced = make(chan struct{})
	}
	return n.fsm.permissionsReduced
}

// NotifyPermissionsReduced wakes the callers that wait on PermissionsReduced. Call it when this member stops accepting
// a credential that the other members still accept.
func (n *Node) NotifyPermissionsReduced() {
	n.fsm.mu.Lock()
	defer n.fsm.mu.Unlock()
	n.fsm.notifyPermissionsReduced()
}

// Authenticate returns the user that a token belongs to. Its errors are those of auth.Table.Who.
func (n *Node) Authenticate(t auth.Token) (auth.User, error) {
	n.fsm.mu.RLock()
	defer n.fsm.mu.RUnlock()
	return n.fsm.access.Who(t, time.Now())
}

// SignedBy verifies a signature and returns the user who made it.
func (n *Node) SignedBy(purpose string, s auth.Signed) (auth.User, error) {
	if len(s.Session) > 0 {
		return n.sessionVerifier().Signer(purpose, s, time.Now())
	}
	n.fsm.mu.RLock()
	defer n.fsm.mu.RUnlock()
	return n.fsm.access.Open(purpose, s, time.Now())
}
