package guests

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/pollux-ha/pollux/cluster/backup/backupplan"
	"github.com/pollux-ha/pollux/cluster/backup/diskjobs"
	"github.com/pollux-ha/pollux/cluster/drill/drillrunner"
	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/cluster/operations/conflicts"
	"github.com/pollux-ha/pollux/cluster/peers"
	"github.com/pollux-ha/pollux/cluster/placement/replicamove"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/throttle"
)

const (
	// admitTimeout limits the wait for a host that has failed and is not yet known to be down. warnTimeout applies
	// instead if the answer can only add a warning.
	admitTimeout = time.Second
	warnTimeout  = 250 * time.Millisecond
	// exportLag is how long a data plane may still report an export whose reader has exited.
	exportLag = time.Second
)

// Admit checks a request against the operations running on a guest, which need not exist yet. It changes nothing.
// Operations on unreachable hosts are ignored.
func (c *Control) Admit(ctx context.Context, guest string, q conflicts.Request) (warnings []string, err error) {
	a, _ := c.p.Node.Guest(guest)
	a.Guest = guest
	hosts, timeout := a.Spec.Hosts, warnTimeout
	if !a.Runs() || a.IsGone(a.Primary) || a.Desired == raftstate.DesiredStopped { // a restore can run on any host
		hosts = NewRegistry(c.p).hosts()
	}
	if q.Operation.Refusable() {
		timeout = admitTimeout
	}
	warnings, err = q.Admit(c.p.operations(ctx, a, hosts, timeout))
	if err != nil && q.Operation == conflicts.Export && throttle.Sleep(ctx, exportLag) {
		warnings, err = q.Admit(c.p.operations(ctx, a, hosts, timeout))
	}
	if err != nil {
		return nil, refuse(err)
	}
	return warnings, nil
}

// Admit is Control.Admit for a change of hosts. Repeating a request that is done or in progress conflicts with nothing.
func (s *Relocator) Admit(ctx context.Context, guest string, hosts []string) (warnings []string, err error) {
	a, err := s.p.Node.Find(guest)
	current := a.Spec.Hosts
	if m, moving := s.Moving(guest); moving {
		current = m.Hosts
	}
	if err != nil || slices.Equal(hosts, current) {
		return nil, err
	}
	return NewControl(s.p).Admit(ctx, guest, conflicts.ForHosts(a, hosts))
}

// Admit is Control.Admit for a disk job. Until its host is chosen, host is "" and only conflicts that hold on every
// host are found.
func (r *Restores) Admit(ctx context.Context, o diskjobs.Request, host string) (warnings []string, err error) {
	guest, q := o.Guest, conflicts.Request{Operation: conflicts.Restore, Host: host}
	switch {
	case o.Kind == hostinfo.JobSnapshot && o.Memory:
		q.Operation = conflicts.MemorySnapshot
	case o.Kind == hostinfo.JobSnapshot:
		q.Operation = conflicts.Snapshot
	case o.Kind == hostinfo.JobClone && o.From.Snapshot == "" && host != "": // for the new guest, a clone is a restore
		guest, q.Operation = o.From.Guest, conflicts.Clone
	}
	return NewControl(r.p).Admit(ctx, guest, q)
}

// operations lists a guest's replica move, and what is running for it on those of hosts that answer in time.
func (p *Deps) operations(ctx context.Context, a raftstate.Assignment, hosts []string, timeout time.Duration) (all []conflicts.Running) {
	reports := p.Reports.Poll(ctx, slices.DeleteFunc(slices.Clone(hosts), func(h string) bool { return !p.reachable(h) }), a.Guest, timeout)
	claim := backupplan.Read(&a, p.Node.Document(backupplan.PlanKind, a.Guest), p.Node.Document(backupplan.RecordKind, a.Guest)).Claim
	drill := drillrunner.Status(p.Node, &a).Running()
	for _, host := range slices.Sorted(maps.Keys(reports)) {
		f := conflicts.Facts{
			Guest: a.Guest, Host: host, GuestRuns: a.Runs(), Jobs: reports[host].DiskJobs,
			Planned: claim != nil && claim.Host == host, Drill: drill != nil && drill.Host == host,
		}
		for _, o := range reports[host].Processes {
			if o.Guest == a.Guest && o.Status != nil && (o.ProcessID == a.Primary || o.ProcessID == a.Replica) {
				f.Status = *o.Status
			}
		}
		all = append(all, f.Running()...)
	}
	if m, ok := replicamove.Of(p.Node.Document(replicamove.Kind, a.Guest), &a); ok && m.GivenUp == "" {
		all = append(all, conflicts.Running{Operation: conflicts.Move, Guest: a.Guest, Host: m.To})
	}
	return all
}

// replicaBusy reports whether a move has to wait before it releases the replica on a host.
func (p *Deps) replicaBusy(ctx context.Context, a raftstate.Assignment, host string) bool {
	q := conflicts.Request{Operation: conflicts.Move, Host: host}
	return slices.ContainsFunc(p.operations(ctx, a, []string{host}, peers.ResponseTimeout), func(r conflicts.Running) bool { return q.During(r) == conflicts.Waits })
}
