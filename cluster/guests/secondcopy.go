package guests

import (
	"context"
	"fmt"
	"slices"

	"github.com/pollux-ha/pollux/cluster/operations"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/errdefs"
)

// checkCopy returns an error if a stopped guest has one copy of its disks, and can't get a second without running.
func (p *Deps) checkCopy(ctx context.Context, a raftstate.Assignment) error {
	if a.WantsSecondDisk() && !a.HasOneCopy() {
		return nil
	}
	if why := a.CanCopy(); why != "" {
		return fmt.Errorf("%w: %s; it gets a replica once it runs", errdefs.ErrRefused, why)
	}
	if err := p.Node.CheckLevel(raftstate.SecondCopyLevel); err != nil {
		return err
	}
	if !p.reachable(a.CurrentDisk.Host) {
		return fmt.Errorf("%w: the guest's disks are on %s, which is not responding", errdefs.ErrUnreachable, a.CurrentDisk.Host)
	}
	if err := p.Hosts.CheckImage(ctx, a); err != nil {
		return err
	}
	return p.Hosts.CheckReplica(ctx, a)
}

// copyImages begins the first copy of a guest in term 0, after which its hosts keep two. They never do that by
// themselves, because an operator may still be importing its disks.
func (p *Deps) copyImages(ctx context.Context, a raftstate.Assignment, operator string) error {
	other := slices.IndexFunc(a.Spec.Hosts, func(host string) bool { return host != a.CurrentDisk.Host })
	if other < 0 {
		return nil
	}
	_, err := p.Node.Commit(ctx, raftstate.Command{Kind: raftstate.BeginCopy, Guest: a.Guest, Other: raftstate.ProcessID{Host: a.Spec.Hosts[other]}, Operator: operations.Name(operator)})
	if now, _ := p.Node.Guest(a.Guest); now.Term > 0 {
		return nil // this command or another has ended term 0
	}
	return err
}

// copyIfImported begins the first copy of a new guest that has an image.
func (p *Deps) copyIfImported(ctx context.Context, a raftstate.Assignment, operator string) error {
	if len(a.Spec.Hosts) < 2 || a.CanCopy() != "" || p.Node.CheckLevel(raftstate.SecondCopyLevel) != nil || !p.reachable(a.CurrentDisk.Host) {
		return nil //nolint:nilerr // an older cluster copies the disks at the first start
	}
	if has, err := p.Hosts.HasImage(ctx, a); err != nil || !has {
		return err
	}
	if err := p.Hosts.CheckImage(ctx, a); err != nil {
		return err
	}
	return p.copyImages(ctx, a, operator)
}
