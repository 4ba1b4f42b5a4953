package consensus

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/errdefs"
)

// Operator requests are commands too. Their callers want success or an error with the reason, rather than a Verdict.

// NewID returns a random command ID. A command that is proposed again with the same ID is applied only once.
func NewID() string {
	var b [12]byte
	rand.Read(b[:])
	return hex.EncodeToString(b[:])
}

// Commit proposes a command and waits until this member has applied it, so that the next request to this member sees
// the result. If the command is rejected, the error wraps errdefs.ErrRefused.
func (n *Node) Commit(ctx context.Context, c raftstate.Command) (raftstate.Verdict, error) {
	if c.ID == "" {
		c.ID = NewID()
	}
	v, err := n.Propose(ctx, c)
	if err != nil {
		return v, err
	}
	if err := n.WaitApplied(ctx, v.Index); err != nil {
		return v, notAppliedYet(err)
	}
	return v, rejectionError(v)
}

// CommitSetting is Commit for a command that is valid in any term of the guest. It retries if the term has changed,
// because a failover may have happened since the request was made.
func (n *Node) CommitSetting(ctx context.Context, c raftstate.Command) error {
	for {
		_, err := n.Commit(ctx, c)
		current, exists := n.Guest(c.Guest)
		if !errors.Is(err, errdefs.ErrRefused) || !exists || current.Term == c.Term {
			return err
		}
		c.Term = current.Term
	}
}

// WaitVerdictApplied returns an error if the verdict is a rejection, and otherwise waits until this member has applied
// the change.
func (n *Node) WaitVerdictApplied(ctx context.Context, v raftstate.Verdict) error {
	if err := rejectionError(v); err != nil {
		return err
	}
	if err := n.WaitApplied(ctx, v.Index); err != nil {
		return notAppliedYet(err)
	}
	return nil
}

func rejectionError(v raftstate.Verdict) error {
	if v.Applied {
		return nil
	}
	return fmt.Errorf("%w: %s", errdefs.ErrRefused, v.Reason)
}

func notAppliedYet(err error) error {
	return fmt.Errorf("%w: it is committed, and not applied here yet: %w", errdefs.ErrTimeout, err)
}

// Find returns a guest's assignment. Its error distinguishes a guest that does not exist from a member that has not
// caught up and can't know.
func (n *Node) Find(guest string) (raftstate.Assignment, error) {
	a, ok := n.Guest(guest)
	switch {
	case ok:
		return a, nil
	case !n.Current():
		return a, fmt.Errorf("%w: this daemon has not reached the cluster since it started and does not know %q", ErrNoQuorum, guest)
	}
	return a, errdefs.NoGuest(guest)
}

// FindRunning is like Find, but also returns an error if the guest is not running.
func (n *Node) FindRunning(guest string) (raftstate.Assignment, error) {
	a, err := n.Find(guest)
	if err == nil && (!a.Runs() || a.IsGone(a.Primary)) {
		err = fmt.Errorf("%w: the guest is not running (%s)", errdefs.ErrRefused, a.Mode)
	}
	return a, err
}

// ReadGuest is a linearizable Find: the assignment was current at some point during the call. It needs a quorum, and
// only hosts can use it. It commits a Confirm that names no process, which every version rejects without effect.
func (n *Node) ReadGuest(ctx context.Context, guest string) (raftstate.Assignment, error) {
	v, err := n.Propose(ctx, raftstate.Command{Kind: raftstate.Confirm, Guest: guest, ID: NewID(), By: raftstate.ProcessID{Host: n.o.Self.Name}})
	if err != nil {
		return raftstate.Assignment{}, err
	}
	if v.Assignment.Guest != guest {
		return raftstate.Assignment{}, rejectionError(v)
	}
	if err := n.WaitApplied(ctx, v.Index); err != nil {
		return raftstate.Assignment{}, notAppliedYet(err)
	}
	return n.Find(guest)
}
