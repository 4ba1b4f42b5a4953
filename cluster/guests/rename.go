package guests

import (
	"context"
	"fmt"
	"time"

	"github.com/pollux-ha/pollux/cluster/guests/dispatch"
	"github.com/pollux-ha/pollux/cluster/operations"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/cluster/raftstate/docstore"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/internal/names"
)

// CheckRename returns an error if a guest can't be renamed.
func (r *Registry) CheckRename(a raftstate.Assignment, to string) error {
	if err := names.Guest(to); err != nil {
		return errdefs.At("new_name", refuse(err))
	}
	if _, exists := r.p.Node.Guest(to); exists {
		return errdefs.At("new_name", fmt.Errorf("%w: %q", errdefs.ErrExists, to))
	}
	if why := a.CanRename(); why != "" {
		return errdefs.Errorf("%s", why)
	}
	for _, host := range unsettledHosts(a) {
		if !r.p.reachable(host) {
			return errdefs.Errorf("%s is unreachable, and may have imported or restored disks that the guest has not used yet: wait for that host, or start the guest once", host)
		}
	}
	return nil
}

// unsettledHosts returns the hosts that may have files which only the guest's name ties to it. All other hosts may be
// down during a rename.
func unsettledHosts(a raftstate.Assignment) []string {
	switch {
	case a.Term == 0:
		return a.Spec.Hosts
	case a.NeverRan(), a.Restored.Term != 0 && a.InTerm(a.Restored.Term):
		return []string{a.CurrentDisk.Host}
	}
	return nil
}

// Rename renames a guest that has passed CheckRename, in its assignment and in the documents that refer to it.
func (r *Registry) Rename(ctx context.Context, a raftstate.Assignment, to string, references []docstore.Reference, operator string) error {
	if err := r.p.Log.Record(ctx, operator, a.Guest, dispatch.Rename, map[string]any{"new_name": to}); err != nil {
		return err
	}
	for _, host := range unsettledHosts(a) {
		request := dispatch.Request{Kind: dispatch.Rename, Guest: a.Guest, NewName: to, Index: a.NamedAt(), Operator: operations.Name(operator)}
		if err := r.p.Dispatcher.Send(ctx, host, request); err != nil {
			return fmt.Errorf("prepare %s: %w", host, err)
		}
	}
	_, err := r.p.Node.Commit(ctx, raftstate.Command{
		Kind: raftstate.Rename, Guest: a.Guest, Term: a.Term, Operator: operator,
		Renaming: &raftstate.Renaming{To: to, Created: a.Created, UnixMS: time.Now().UnixMilli(), References: references},
	})
	return err
}
