package guests

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/pollux-ha/pollux/cluster/consensus"
	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/guests/dispatch"
	"github.com/pollux-ha/pollux/cluster/operations"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/internal/names"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

// Registry creates and deletes guests, and changes their settings.
type Registry struct{ p Deps }

// NewRegistry returns a Registry.
func NewRegistry(p Deps) *Registry { return &Registry{p} }

// CheckCreate returns an error if a guest can't be created.
func (r *Registry) CheckCreate(name string, spec raftstate.Spec) error {
	if err := errors.Join(errdefs.At("name", names.Guest(name)), spec.Validate(), r.checkBridges(spec)); err != nil {
		return fmt.Errorf("%w: %w", errdefs.ErrRefused, err)
	}
	for _, h := range spec.Hosts {
		if m, ok := r.p.Node.Member(h); !ok && !r.p.Node.Current() {
			return fmt.Errorf("%w: this daemon has not reached the cluster since it started and does not know %q", consensus.ErrNoQuorum, h)
		} else if !ok {
			return errdefs.At("hosts", fmt.Errorf("%w: %q is not a host of this cluster: its hosts are %s", errdefs.ErrRefused, h, strings.Join(r.hosts(), " and ")))
		} else if m.Role != pki.RoleHost {
			return errdefs.At("hosts", fmt.Errorf("%w: %q is a witness, not a host, and runs no guests", errdefs.ErrRefused, h))
		}
	}
	if _, ok := r.p.Node.Guest(name); ok {
		return errdefs.At("name", fmt.Errorf("%w: %q", errdefs.ErrExists, name))
	}
	if err := checkAddresses(name, spec.Nets, r.p.Node.Guests(), r.bridges); err != nil {
		return err
	}
	if err := r.checkUntagged(spec.Nets, nil); err != nil {
		return err
	}
	return errdefs.At("start_after", r.CheckStartAfter(name, spec.StartAfter))
}

// checkUntagged refuses untagged NICs until level 6, because older hosts would make them trunks.
func (r *Registry) checkUntagged(nics []raftstate.NetSpec, changes []raftstate.NICConnectionChange) error {
	if !slices.ContainsFunc(nics, func(n raftstate.NetSpec) bool { return n.Untagged }) && !slices.ContainsFunc(changes, func(c raftstate.NICConnectionChange) bool { return c.Untagged }) {
		return nil
	}
	if err := r.p.Node.CheckLevel(6); err != nil {
		return fmt.Errorf("%w. Until then a NIC cannot be limited to untagged frames: give it a VLAN ID, or the VLAN %q to pass all frames", err, raftstate.TrunkVLAN)
	}
	return nil
}

// hosts returns the sorted names of all hosts.
func (r *Registry) hosts() (all []string) {
	for _, m := range r.p.Node.Members() {
		if m.Role == pki.RoleHost {
			all = append(all, m.Name)
		}
	}
	slices.Sort(all)
	return all
}

// checkBridges returns an error for each NIC whose network does not map to a valid bridge name here. A witness can't
// check that, because only hosts map names to bridges.
func (r *Registry) checkBridges(spec raftstate.Spec) error {
	if r.p.Role != pki.RoleHost {
		return nil
	}
	var errs []error
	for i, n := range spec.Nets {
		if names.Network(n.Bridge) != nil {
			continue // Spec.Validate reports it
		}
		if err := names.Interface(r.p.Config.Bridge(n.Bridge)); err != nil {
			errs = append(errs, errdefs.At(raftstate.NetField(i, "bridge"), fmt.Errorf("NIC %d: bridge: %w; or map it to a bridge under [bridges] in the configuration of each host", i, err)))
		}
	}
	return errors.Join(errs...)
}

// CheckCommit completes CheckCreate once the spec is final: the cluster has to support it, and the guest can't start on
// a host in maintenance.
func (r *Registry) CheckCommit(ctx context.Context, name string, spec raftstate.Spec, start bool) error {
	if err := r.p.Node.CheckCommand(raftstate.Command{Spec: &spec}); err != nil || !start {
		return err
	}
	spec = spec.Clone()
	r.p.Hosts.StartAtImage(ctx, name, 0, &spec)
	return r.p.checkNotInMaintenance(spec.Hosts[0])
}

// Create creates a guest.
func (r *Registry) Create(ctx context.Context, name string, spec raftstate.Spec, start bool, operator string) error {
	if err := r.CheckCreate(name, spec); err != nil {
		return err
	}
	spec = spec.WithoutHistory().WithoutDiskIDs()
	r.p.Hosts.StartAtImage(ctx, name, 0, &spec)
	if err := r.p.checkNotInMaintenance(spec.Hosts[0]); start && err != nil {
		return err
	}
	detail := map[string]any{"hosts": spec.Hosts, "memory_bytes": spec.MemoryBytes, "cpus": spec.CPUs, "cpu": spec.CPU.Policy, "cpu_model": spec.CPU.Model}
	if err := r.p.Log.Record(ctx, operator, name, "create", detail); err != nil {
		return err
	}
	desired := raftstate.DesiredStopped
	if start {
		desired = raftstate.DesiredRunning
	}
	v, err := r.p.Node.Commit(ctx, raftstate.Command{Kind: raftstate.Create, Guest: name, Spec: &spec, Desired: desired, Operator: operator})
	if errors.Is(err, errdefs.ErrRefused) && v.Assignment.Guest != "" {
		return errdefs.At("name", fmt.Errorf("%w: %q", errdefs.ErrExists, name))
	}
	if err == nil && start {
		r.p.startNow(ctx, name, v.Index, false)
	} else if err == nil {
		if err := r.p.copyIfImported(ctx, v.Assignment, operator); err != nil { // the guest exists all the same
			r.p.Logger.Warn("begin to copy a new guest's image", zap.String("guest", name), zap.Error(err))
		}
	}
	return err
}

// startNow notifies a guest's hosts that an operator has explicitly started it, so that it does not wait for other
// guests. again is true if it was already meant to run but did not. The cause may have been fixed, so the start is
// retried at once.
func (p *Deps) startNow(ctx context.Context, guest string, index uint64, again bool) {
	a, _ := p.Node.Guest(guest)
	if len(a.Spec.StartAfter) == 0 && !again {
		return
	}
	for _, h := range a.Spec.Hosts {
		if p.reachable(h) {
			_ = p.Dispatcher.Send(ctx, h, dispatch.Request{Kind: dispatch.StartNow, Guest: guest, Index: index}) // on failure it waits there, as after a power cut
		}
	}
}

// CheckDelete returns an error if a guest can't be deleted.
func (r *Registry) CheckDelete(name string) (raftstate.Assignment, error) {
	a, err := r.p.Node.Find(name)
	switch {
	case err != nil || !a.Runs():
	case a.Desired != raftstate.DesiredStopped:
		err = fmt.Errorf("%w: the guest is %s; stop it first", errdefs.ErrRefused, a.ReportedMode())
	default:
		for _, p := range a.ProcessIDs() {
			if _, member := r.p.Node.Member(p.Host); !a.IsGone(p) && member {
				err = fmt.Errorf("%w: the guest is %s, and its host %s has not stopped it yet; if that machine is permanently lost, run `pollux member revoke %s` first", errdefs.ErrRefused, a.ReportedMode(), p.Host, textfmt.Shell(p.Host))
				break
			}
		}
	}
	return a, err
}

// Delete deletes a guest that is stopped, or whose hosts are lost.
func (r *Registry) Delete(ctx context.Context, name, operator string) error {
	a, err := r.CheckDelete(name)
	if err != nil {
		return err
	}
	if err := r.p.Log.Record(ctx, operator, name, "delete", nil); err != nil {
		return err
	}
	if err := r.p.disclaimLost(ctx, a, operator); err != nil {
		return err
	}
	_, err = r.p.Node.Commit(ctx, raftstate.Command{Kind: raftstate.Delete, Guest: name, Term: a.Term, Operator: operator})
	return err
}

// disclaimLost records that a guest's processes on hosts that have left the cluster are gone.
func (p *Deps) disclaimLost(ctx context.Context, a raftstate.Assignment, operator string) error {
	for _, processID := range a.ProcessIDs() {
		if _, member := p.Node.Member(processID.Host); member || a.IsGone(processID) {
			continue
		}
		_, err := p.Node.Commit(ctx, raftstate.Command{Kind: raftstate.Disclaim, Guest: a.Guest, Term: a.Term, By: processID, Operator: operations.Name(operator), Reason: processID.Host + " is no longer a member"})
		if err != nil {
			return fmt.Errorf("record that %s is lost: %w", processID.Host, err)
		}
	}
	return nil
}
