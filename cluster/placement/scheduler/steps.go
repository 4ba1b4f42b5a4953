package scheduler

import (
	"context"
	"errors"
	"fmt"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/guests"
	"github.com/pollux-ha/pollux/cluster/peers"
	"github.com/pollux-ha/pollux/cluster/placement"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/internal/throttle"
)

// Run takes the steps that are due, on the leader, until ctx ends. It checks soon after Raft has applied something, and
// otherwise at the interval at which members are polled.
func (s *Scheduler) Run(ctx context.Context) {
	interval := s.deps.Config.Timeouts.Standby.D()
	var applied uint64
	var lastCheck time.Time
	for throttle.Sleep(ctx, interval/10) {
		if !s.active() {
			s.history.guests = nil
			continue
		}
		now := s.deps.Node.Status().Applied
		if now == applied && time.Since(lastCheck) < min(interval, s.Settings().hostTimeout()) {
			continue
		}
		applied, lastCheck = now, time.Now()
		var err error
		for hosts := s.deps.Reports.All(ctx, peers.ResponseTimeout); hosts != nil; {
			hosts, err = s.step(ctx, hosts)
		}
		if err != nil && ctx.Err() == nil {
			s.deps.Logger.Warn("placement is paused", zap.Error(err))
			throttle.Sleep(ctx, interval)
		}
	}
}

func (s *Scheduler) active() bool {
	return s.deps.Node.IsLeader() && s.deps.Node.Current() && s.Settings().On
}

// step takes a step if one is due according to the hosts' reports. It returns newer reports, or nil if it took no step.
func (s *Scheduler) step(parent context.Context, reports map[string]peers.HostInfo) (hosts map[string]peers.HostInfo, err error) {
	if _, _, due := s.next(reports); !due {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(parent, stepTimeout)
	defer cancel()
	unlock, err := s.acquireLock(ctx)
	if unlock == nil {
		return nil, err
	}
	defer func() {
		if err := unlock(parent); err != nil {
			s.deps.Logger.Info("release the placement lock", zap.Error(err))
		}
	}()
	hosts = s.deps.Reports.All(ctx, peers.ResponseTimeout) // one of them may have begun to replace a host
	step, a, due := s.next(hosts)
	if !due {
		return nil, nil
	}
	if err := s.execute(ctx, step, a); err != nil {
		if now, _ := s.deps.Node.Guest(a.Guest); now.Term != a.Term {
			return hosts, nil // the guest's term has changed
		}
		err = fmt.Errorf("guest %s %s: %w", a.Guest, step.Text(), err)
		if step.Do == placement.CallOff || step.Do == placement.Trim || !isHostError(err) {
			return nil, err
		}
		s.deps.Logger.Warn("a placement step failed on a host, which is skipped for a while", zap.Error(err))
		s.history.backOff(a.Guest, step.To, time.Now())
		return s.deps.Reports.All(parent, peers.ResponseTimeout), nil // this member's report includes the backoff
	}
	return hosts, nil
}

func isHostError(err error) bool {
	return errors.Is(err, errdefs.ErrRefused) || errors.Is(err, errdefs.ErrUnreachable) || errors.Is(err, errdefs.ErrTimeout)
}

// next returns the step that is due and its guest, based on the hosts' reports and the current Raft state.
func (s *Scheduler) next(hosts map[string]peers.HostInfo) (step placement.Step, a raftstate.Assignment, due bool) {
	view := s.deps.ClusterView(hosts)
	pool, err := s.pool(view)
	if err != nil || !view.Quorum.Healthy || !s.active() {
		return step, a, false
	}
	s.history.observe(view, pool, s.Settings().hostTimeout())
	// A single late response would send guests to other hosts than forecast.
	if step, due = placement.Next(pool); !due || s.anyLate(hosts) && step.Do != placement.CallOff {
		return step, a, false
	}
	return step, view.Guests[pool.Find(step.Guest)].Assignment, true
}

// execute checks with the target host, logs the step, and starts it.
func (s *Scheduler) execute(ctx context.Context, step placement.Step, a raftstate.Assignment) error {
	hosts := []string{a.Primary.Host, step.To}
	switch step.Do {
	case placement.Switch:
		if _, err := s.deps.Control.CheckSwitchover(ctx, a.Guest); err != nil {
			return err
		}
	case placement.Protect, placement.Move:
		if why := s.deps.Hosts.Ineligible(ctx, a, step.To); why != "" {
			return fmt.Errorf("%w: %s", errdefs.ErrRefused, why)
		}
	}
	detail := map[string]any{"do": step.Do, "from": step.From, "to": step.To, "step": step.Text(), "reason": step.Why}
	if err := s.deps.Log.Record(ctx, Actor, a.Guest, "place", detail); err != nil {
		return err
	}
	switch step.Do {
	case placement.Switch:
		if _, err := s.deps.Control.Switchover(ctx, a.Guest, guests.SwitchoverOptions{Operator: Actor}); err != nil {
			return err
		}
		// A memory copy may outlast the placement lock. Balancing pauses until it is over: see history.observe.
		return s.deps.Control.Await(ctx, a.Guest, func(now raftstate.Assignment) bool {
			if now.Mirrored && s.deps.Control.CopiesMemory(ctx, a.Primary.Host, a.Guest) {
				s.history.lastChange = time.Now()
				return true
			}
			return now.RoleChanges() != a.RoleChanges()
		})
	case placement.Move:
		s.history.noteMove(a.Guest, step.To)
		return s.deps.Relocator.Set(ctx, a.Guest, hosts, Actor)
	case placement.CallOff:
		s.history.noteMove(a.Guest, "")
		return s.deps.Relocator.Set(ctx, a.Guest, hosts, Actor)
	}
	if step.From != "" && s.deps.Reports.Unable(a, step.From) != "" {
		s.history.backOff(a.Guest, step.From, time.Now()) // a host reports nothing about a guest that is no longer its own
	}
	// Not through Relocator.Set, which would release a replica that has finished syncing meanwhile. The Raft state
	// rejects this command in that case.
	_, err := s.deps.Node.Commit(ctx, raftstate.Command{Kind: raftstate.SetHosts, Guest: a.Guest, Term: a.Term, Hosts: hosts, Operator: Actor})
	return err
}
