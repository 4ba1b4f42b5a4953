package guests

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/cluster/backup/backupplan"
	"github.com/pollux-ha/pollux/cluster/backup/diskjobs"
	"github.com/pollux-ha/pollux/cluster/backup/restorepoint"
	"github.com/pollux-ha/pollux/cluster/backup/snapshotstore"
	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/cluster/peers"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/storage/space"
)

// Planning a restore or revert that replaces the disks of an existing guest.

// checkStopped returns an error if a guest's disks can't be replaced now. A guest whose processes were all on hosts
// that have left the cluster counts as stopped, and is returned as it will be after stopLost.
func (r *Restores) checkStopped(p *Plan, a raftstate.Assignment) (raftstate.Assignment, error) {
	isMember := func(host string) bool { _, is := r.p.Node.Member(host); return is }
	mayRun := slices.ContainsFunc(a.ProcessIDs(), func(processID raftstate.ProcessID) bool { return !a.IsGone(processID) && isMember(processID.Host) })
	if a.Runs() && !mayRun && !isMember(a.Primary.Host) {
		p.lost = new(a.Clone())
		a.Gone, a.Desired = a.ProcessIDs(), raftstate.DesiredStopped
	}
	if _, err := NewRegistry(r.p).CheckDelete(a.Guest); err != nil && mayRun && a.Desired == raftstate.DesiredStopped {
		return a, err // it names the host that has not stopped the guest
	}
	if why := a.MayRestore(a.Spec.Hosts[0]); why != "" {
		return a, refuse(errors.New(why))
	}
	return a, nil
}

// stopLost stops a guest whose hosts can't do that any more.
func (r *Restores) stopLost(ctx context.Context, a raftstate.Assignment, operator string) error {
	if _, err := r.p.Node.Commit(ctx, raftstate.Command{Kind: raftstate.SetDesired, Guest: a.Guest, Term: a.Term, Desired: raftstate.DesiredStopped, Operator: operator}); err != nil {
		return err
	}
	return r.p.disclaimLost(ctx, a, operator)
}

func (r *Restores) planReplace(ctx context.Context, p *Plan, w RestoreOptions, a raftstate.Assignment) error {
	p.Memory = p.Found.Memory && !w.DisksOnly
	fits := planOver(p, a)
	if err := cmp.Or(checkOwner(p, w, a, r.catalog.Owner(a)), fits); err != nil {
		return err
	}
	if !slices.Contains(a.Spec.Hosts, p.Host) {
		return r.planHosts(ctx, p, a)
	}
	return nil
}

// planOver plans the replacement of an existing guest's disks.
func planOver(p *Plan, a raftstate.Assignment) error {
	notes, err := p.Found.CheckFit(a.Spec)
	lost := fmt.Sprintf("everything that %s has written since %s is lost, on all of its hosts", a.Guest, p.Found.Time.UTC().Format(time.DateTime+" UTC"))
	p.GivenUp = append([]string{lost}, notes...)
	p.Warnings = append(p.Warnings, p.Found.DeviceWarnings(a.Spec)...)
	switch {
	case a.Suspended.Active() && p.Memory:
		p.GivenUp = append(p.GivenUp, "its saved memory is also lost")
	case a.Suspended.Active():
		p.GivenUp = append(p.GivenUp, "its saved memory is also lost: it will boot")
	}
	if p.Memory && err == nil {
		p.Needs, err = p.Found.Needs(p.Found.Restores, p.Found.MemoryBytes), p.Found.CheckMemoryFit(a.Spec)
	}
	return err
}

// checkOwner refuses the backup of another guest with the same name, unless the operator has asked for it.
func checkOwner(p *Plan, w RestoreOptions, a raftstate.Assignment, owner restorepoint.Owner) error {
	switch d := p.Found.Description; {
	case d == nil || p.From.Snapshot != "" || p.From.FormerName != "":
	case !owner.Owns(d.UUID, d.Capture):
		other := fmt.Sprintf("the backup is of another guest named %s (UUID %s, this one has %s)", a.Guest, textfmt.Text(d.UUID), owner.UUID)
		if !w.OtherGuest {
			return errors.New(other + ": restore it as a new guest with --as, or over this one with --other-guest")
		}
		p.GivenUp[0] = "all data of " + a.Guest + " is replaced: " + other
	case d.Cluster == owner.Cluster && d.Index < a.Created && a.Spec.Identity.UUID == "": // a default UUID follows from the name
		p.Warnings = append(p.Warnings, "the backup is of an earlier guest named "+a.Guest+", which was deleted")
	}
	return nil
}

// planHosts makes the host that stores the point one of the guest's. The host with the current disks stays if it can,
// because it needs only the differences to become the replica.
func (r *Restores) planHosts(ctx context.Context, p *Plan, a raftstate.Assignment) error {
	if why := r.p.Hosts.Ineligible(ctx, a, p.Host); why != "" {
		return fmt.Errorf("the restore point is on %s, which can't take the guest: %s", p.Host, why)
	}
	had := append([]string{a.CurrentDisk.Host}, without(a.Spec.Hosts, a.CurrentDisk.Host)...)
	members := slices.DeleteFunc(NewRegistry(r.p).hosts(), func(h string) bool { return !slices.Contains(had, h) })
	p.NewHosts = newHosts(p.Host, had, members)
	p.Notes = append(p.Notes, fmt.Sprintf("the guest's hosts change from %s to %s, because %s stores the restore point", strings.Join(a.Spec.Hosts, ","), strings.Join(p.NewHosts, ","), p.Host))
	return nil
}

// planUndo chooses the host that keeps the replaced disks. Only --no-undo goes without one, and never under a hold.
func (r *Restores) planUndo(ctx context.Context, p *Plan, w RestoreOptions, a raftstate.Assignment, reports map[string]peers.HostInfo) error {
	if w.NoUndo {
		return r.catalog.CheckDiscard(a.Guest)
	}
	var failures []string
	hosts := backupplan.Sources(&a)
	if a.Runs() {
		hosts, failures = nil, []string{a.Primary.Host + " was lost while it ran the guest"}
	} else if first := a.BootHost(func(host string) bool { _, answered := reports[host]; return answered }); len(hosts) > 1 {
		hosts = append([]string{first}, without(hosts, first)...)
	}
	for _, host := range hosts {
		err := r.planUndoOn(ctx, p, a, host, reports)
		if err == nil {
			return nil
		}
		failures = append(failures, err.Error())
	}
	remedy := "Fix that, restore to a new guest with --as, or discard them with --no-undo"
	if hold := r.catalog.HoldOn(a.Guest); hold != nil {
		remedy = "Fix that, or restore to a new guest with --as. They can't be discarded: " + hold.Text()
	}
	return errdefs.Errorf("the current disks can't be kept as an undo point (%s). %s", strings.Join(failures, "; "), remedy)
}

// planUndoOn returns an error unless the host has a current copy of the disks, and space for the undo point.
func (r *Restores) planUndoOn(ctx context.Context, p *Plan, a raftstate.Assignment, host string, reports map[string]peers.HostInfo) error {
	if _, answered := reports[host]; !answered { // probably down, though not known to be: don't wait long
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, 2*peers.ResponseTimeout)
		defer cancel()
	}
	current := r.ask(ctx, diskjobs.Request{Kind: diskjobs.Inspect, Guest: a.Guest, From: diskjobs.Origin{Guest: a.Guest}, Operator: p.Operator}, host)[0]
	switch {
	case current.err != nil:
		return errors.New(current.failure())
	case len(slices.DeleteFunc(snapshotsOf(reports, a), func(n hostinfo.Snapshot) bool { return !n.Undo || n.Host != host })) >= snapshotstore.MaxSnapshots:
		return fmt.Errorf("%s has %d undo points of the guest already", host, snapshotstore.MaxSnapshots)
	}
	own := current.Needs(current.Snapshots, 0)
	needs := slices.Clone(own)
	for i, n := range needs {
		if r.catalog.HoldOn(a.Guest) == nil { // with less to spare it would soon be deleted
			needs[i].Bytes += space.Reserve(n.TotalBytes)
		}
	}
	if host == p.Host {
		needs = needs.With(p.Needs...)
	}
	if err := needs.Check(); err != nil {
		return fmt.Errorf("%s: %w", host, err)
	}
	p.UndoHost, p.UndoNeeds = host, own
	p.Notes = append(p.Notes, fmt.Sprintf("the current disks are kept on %s for %.0f hours as an undo point, unless guests need the disk space", host, diskjobs.UndoRetention.Hours()))
	return nil
}
