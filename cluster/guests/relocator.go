package guests

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/cluster/guests/dispatch"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/peers"
	"github.com/pollux-ha/pollux/cluster/placement/eligibility"
	"github.com/pollux-ha/pollux/cluster/placement/replicamove"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/internal/throttle"
)

const (
	// setHostsTimeout limits a change of a guest's hosts. markTimeout is how long a new primary has to mark its disk.
	// releaseTimeout is how long a primary has to release its replica before that is killed.
	setHostsTimeout = 20 * time.Second
	markTimeout     = 5 * time.Second
	releaseTimeout  = 3 * time.Second
)

// Relocator changes the hosts of guests, including running ones.
type Relocator struct {
	p            Deps
	send         func(ctx context.Context, host string, o dispatch.Request) error
	replicating  func(context.Context, raftstate.Assignment) bool
	release      time.Duration // releaseTimeout
	limit        time.Duration // setHostsTimeout
	stallTimeout time.Duration // moveTimeout
}

// NewRelocator returns a Relocator.
func NewRelocator(p Deps) *Relocator {
	return &Relocator{p: p, send: p.Dispatcher.Send, replicating: p.replicating, release: releaseTimeout, limit: setHostsTimeout, stallTimeout: moveTimeout}
}

// Check returns a guest's assignment as it would be with these hosts, or an error if it can't have them.
func (s *Relocator) Check(ctx context.Context, name string, hosts []string) (raftstate.Assignment, error) {
	a, err := s.awaitMarked(ctx, name)
	if err != nil {
		return a, err
	}
	if err := raftstate.CheckHosts(hosts); err != nil {
		return a, fmt.Errorf("%w: %w", errdefs.ErrRefused, err)
	}
	if slices.Equal(hosts, a.Spec.Hosts) {
		return a, nil
	}
	leaves := func(h string) bool { return !slices.Contains(hosts, h) }
	if why := raftstate.NeedsHost(Released(a), leaves); why != "" {
		return a, fmt.Errorf("%w: %s. %s", errdefs.ErrRefused, why, s.p.Hosts.RemovalAdvice(a, leaves))
	}
	if host := s.p.Hosts.OnlyImage(ctx, a, leaves); host != "" {
		return a, fmt.Errorf("%w: the guest was never started, and its initial image may exist only on %s. Copy it to another of its hosts, or delete the guest and create it again", errdefs.ErrRefused, host)
	}
	var why []string
	for _, h := range hosts {
		if !slices.Contains(a.Spec.Hosts, h) {
			if w := s.p.Hosts.Ineligible(ctx, a, h); w != "" {
				why = append(why, w)
			}
		}
	}
	if len(why) > 0 {
		return a, fmt.Errorf("%w: %s", errdefs.ErrRefused, strings.Join(why, "; "))
	}
	a.Spec.Hosts = hosts
	return a, nil
}

// awaitMarked returns a guest's assignment once its primary has marked its disk as the current one, which happens
// shortly after a failover or a switchover.
func (s *Relocator) awaitMarked(ctx context.Context, name string) (raftstate.Assignment, error) {
	ctx, cancel := context.WithTimeout(ctx, markTimeout)
	defer cancel()
	for {
		a, err := s.p.Node.Find(name)
		if err != nil || !a.Runs() || a.IsGone(a.Primary) || len(a.Unproven) == 0 || !throttle.Sleep(ctx, pollInterval) {
			return a, err
		}
	}
}

// Released returns the assignment as it will be once the primary has released its replica.
func Released(a raftstate.Assignment) raftstate.Assignment {
	if a.Mode == raftstate.Protected && !a.IsGone(a.Primary) {
		a.Mode, a.Replica = raftstate.Solo, raftstate.ProcessID{}
	}
	return a
}

// Set changes a guest's hosts, and cancels any move to other ones. If the replica's host is removed, Set only starts a
// move (Moving, AwaitHosts). If the disks can't be preseeded, the replica is released at once, and the guest runs
// unprotected until a new replica has synced.
func (s *Relocator) Set(ctx context.Context, name string, hosts []string, operator string) error {
	before, err := s.p.Node.Find(name)
	if err != nil {
		return err
	}
	had := before.Spec.Hosts
	last, known := replicamove.Of(s.p.Node.Document(replicamove.Kind, name), &before)
	if known {
		had = last.Before
	}
	if known && last.GivenUp == "" && slices.Equal(hosts, last.Hosts) {
		return nil // it is under way
	}
	if _, err := s.Check(ctx, name, hosts); err != nil || !known && slices.Equal(hosts, had) {
		return err
	}
	if before.Term == 0 {
		spec := before.Spec.Clone()
		spec.Hosts = slices.Clone(hosts)
		s.p.Hosts.StartAtImage(ctx, name, before.Created, &spec)
		hosts = spec.Hosts
	}
	if err := s.p.Log.Record(ctx, operator, name, "set-hosts", map[string]any{"hosts": hosts, "before": before.Spec.Hosts}); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, setHostsTimeout)
	defer cancel()
	if err := s.post(ctx, s.p.Node.Document(replicamove.Kind, name), nil); err != nil {
		return err
	}
	a, err := s.p.Node.Find(name)
	if err != nil {
		return err
	}
	if slices.Contains(hosts, a.Replica.Host) {
		return s.change(ctx, name, hosts, operator)
	}
	m, ok := s.planPreseed(ctx, a, hosts, had)
	if !ok {
		return s.change(ctx, name, hosts, operator)
	}
	if err := s.change(ctx, name, m.During(), operator); err != nil {
		return err
	}
	if err := s.post(ctx, s.p.Node.Document(replicamove.Kind, name), &m); err != nil {
		return fmt.Errorf("the guest's hosts are now %s, but the move of its replica has not started; run the command again: %w", strings.Join(m.During(), ","), err)
	}
	return nil
}

// change sets a guest's hosts at once, releasing a replica that is on none of them.
func (s *Relocator) change(ctx context.Context, name string, hosts []string, operator string) error {
	for {
		a, err := s.p.Node.Find(name)
		if err != nil {
			return err
		}
		if a.Mode == raftstate.Protected && !slices.Contains(hosts, a.Replica.Host) {
			if err := s.releaseReplica(ctx, a); err != nil {
				return err
			}
			continue
		}
		_, err = s.p.Node.Commit(ctx, raftstate.Command{Kind: raftstate.SetHosts, Guest: name, Term: a.Term, Hosts: hosts, Operator: operator})
		if !errors.Is(err, errdefs.ErrRefused) {
			return err
		}
		// The guest may have been protected again or failed over, or its new primary's disk is about to be marked.
		now, exists := s.p.Node.Guest(name)
		if exists && now.Term == a.Term && len(now.Unproven) == 0 && now.Mode != raftstate.Protected || !throttle.Sleep(ctx, pollInterval) {
			return err
		}
	}
}

// CheckRenew returns an error if a guest's replica can't be replaced with a process of the installed version.
func (s *Relocator) CheckRenew(ctx context.Context, name string) (raftstate.Assignment, error) {
	a, err := s.p.Node.FindRunning(name)
	switch {
	case err != nil:
	case a.Mode != raftstate.Protected || len(a.Gone) > 0:
		err = fmt.Errorf("%w: it is %s. A new replica uses the installed version automatically", errdefs.ErrUnprotected, a.ReportedMode())
	case a.Desired != raftstate.DesiredRunning:
		err = fmt.Errorf("%w: the guest is meant to stop", errdefs.ErrRefused)
	default:
		if why := s.p.Hosts.IneligibleFor(ctx, a, a.Replica.Host, eligibility.OnlyReplica); why != "" {
			err = fmt.Errorf("%w: it would have no replica afterwards: %s", errdefs.ErrRefused, why)
		}
	}
	return a, err
}

// Renew replaces a guest's replica with one of the installed version. The guest is unprotected until that has synced,
// which Renew does not wait for. The old process ends because it is outdated (package reconcile).
func (s *Relocator) Renew(ctx context.Context, name, operator string) (was raftstate.Assignment, err error) {
	if was, err = s.CheckRenew(ctx, name); err != nil {
		return was, err
	}
	if err := s.p.Log.Record(ctx, operator, name, "renew", map[string]any{"host": was.Replica.Host}); err != nil {
		return was, err
	}
	return was, s.releaseReplica(ctx, was)
}

// releaseReplica makes the primary continue without its replica. The primary proposes that itself, because the replica
// may take over until it is committed.
//
// A host rejects the request if it already knows that the guest's roles have changed. This member may learn of that
// slightly later.
func (s *Relocator) releaseReplica(ctx context.Context, a raftstate.Assignment) error {
	ctx, cancel := context.WithTimeout(ctx, s.limit)
	defer cancel()
	if err := s.send(ctx, a.Primary.Host, dispatch.Request{Kind: ipc.CommandRelease, Guest: a.Guest}); err != nil {
		if s.awaitRoleChange(ctx, a) {
			return nil
		}
		return fmt.Errorf("%w: the guest still has its replica on %s, which can't be released (%w); if that machine is permanently lost, run `pollux member revoke %s`",
			errdefs.ErrUnreachable, a.Replica.Host, err, textfmt.Shell(a.Replica.Host))
	}
	for ended := false; !s.awaitRoleChange(ctx, a); {
		if ctx.Err() != nil {
			return fmt.Errorf("%w: %s accepted the request to continue without %s, and may still complete it: check `pollux guest status %s`, and run the command again",
				errdefs.ErrTimeout, a.Primary.Host, a.Replica.Host, textfmt.Shell(a.Guest))
		}
		// Before level 2, a primary may not support the command. It also goes solo when its replica's process exits.
		// But the replica may have to take over, so it is killed only if the primary is known to be alive.
		if !ended && s.replicating(ctx, a) {
			kill := ipc.ProcessFault{Kind: ipc.ProcessKilled}
			ended = s.send(ctx, a.Replica.Host, dispatch.Request{Kind: ipc.CommandProcessFault, Guest: a.Guest, ProcessFault: &kill}) == nil
		}
	}
	return nil
}

// replicating reports whether a guest's primary is alive and protected in the same term.
func (p *Deps) replicating(ctx context.Context, a raftstate.Assignment) bool {
	info, err := p.Reports.Of(ctx, a.Primary.Host, peers.ResponseTimeout)
	return err == nil && slices.ContainsFunc(info.Processes, func(p peers.ProcessInfo) bool {
		return p.ProcessID == a.Primary && p.Status != nil && p.Status.Term == a.Term && p.Status.Mode == string(raftstate.Protected)
	})
}

// awaitRoleChange waits until a guest is in another term, other than by a mode change, and reports whether that
// happened in time.
func (s *Relocator) awaitRoleChange(ctx context.Context, a raftstate.Assignment) bool {
	ctx, cancel := context.WithTimeout(ctx, s.release)
	defer cancel()
	for {
		if now, exists := s.p.Node.Guest(a.Guest); !exists || now.RoleChanges() != a.RoleChanges() {
			return true
		}
		if !throttle.Sleep(ctx, pollInterval) {
			return false
		}
	}
}
