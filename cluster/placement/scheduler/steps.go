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
func (s *Placer) Run(ctx context.Context) {
	every := s.p.Config.Timeouts.Standby.D()
	var applied uint64
	var looked time.Time
	for throttle.Sleep(ctx, every/10) {
		if !s.acts() {
			s.memory.guests = nil
			continue
		}
		now := s.p.Node.Status().Applied
		if now == applied && time.Since(looked) < min(every, s.Settings().patience()) {
			continue
		}
		applied, looked = now, time.Now()
		var err error
		for hosts := s.p.Reports.All(ctx, peers.AnswerTime); hosts != nil; {
			hosts, err = s.step(ctx, hosts)
		}
		if err != nil && ctx.Err() == nil {
			s.p.Logger.Warn("placement is paused", zap.Error(err))
			throttle.Sleep(ctx, every)
		}
	}
}

func (s *Placer) acts() bool { return s.p.Node.IsLeader() && s.p.Node.Current() && s.Settings().On }

// step takes a step if one is due according to the hosts' reports. It returns newer reports, or nil if it took no step.
func (s *Placer) step(parent context.Context, said map[string]peers.HostInfo) (hosts map[string]peers.HostInfo, err error) {
	if _, _, due := s.next(said); !due {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(parent, stepTime)
	defer cancel()
	giveBack, err := s.take(ctx)
	if giveBack == nil {
		return nil, err
	}
	defer func() {
		if err := giveBack(parent); err != nil {
			s.p.Logger.Info("release the placement lock", zap.Error(err))
		}
	}()
	hosts = s.p.Reports.All(ctx, peers.AnswerTime) // one of them may have begun to replace a host
	step, a, due := s.next(hosts)
	if !due {
		return nil, nil
	}
	if err := s.carryOut(ctx, step, a); err != nil {
		if now, _ := s.p.Node.Guest(a.Guest); now.Term != a.Term {
			return hosts, nil // the guest's term has changed
		}
		err = fmt.Errorf("guest %s %s: %w", a.Guest, step.Text(), err)
		if step.Do == placement.CallOff || step.Do == placement.Trim || !isOfHost(err) {
			return nil, err
		}
		s.p.Logger.Warn("a placement step failed on a host, which is skipped for a while", zap.Error(err))
		s.memory.shun(a.Guest, step.To, time.Now())
		return s.p.Reports.All(parent, peers.AnswerTime), nil // this member's report includes the backoff
	}
	return hosts, nil
}

func isOfHost(err error) bool {
	return errors.Is(err, errdefs.ErrRefused) || errors.Is(err, errdefs.ErrUnreachable) || errors.Is(err, errdefs.ErrTimeout)
}

// next returns the step that is due and its guest, based on the hosts' reports and the current Raft state.
func (s *Placer) next(hosts map[string]peers.HostInfo) (step placement.Step, a raftstate.Assignment, due bool) {
	view := s.p.ClusterView(hosts)
	pool, err := s.pool(view)
	if err != nil || !view.Quorum.Healthy || !s.acts() {
		return step, a, false
	}
	s.memory.follow(view, pool, s.Settings().patience())
	// A single late response would send guests to other hosts than forecast.
	if step, due = placement.Next(pool); !due || s.late(hosts) && step.Do != placement.CallOff {
		return step, a, false
	}
	return step, view.Guests[pool.Find(step.Guest)].Assignment, true
}

// execute checks with the target host, logs the step, and starts it.
func (s *Placer) carryOut(ctx context.Context, step placement.Step, a raftstate.Assignment) error {
	hosts := []string{a.Primary.Host, step.To}
	switch step.Do {
	case placement.Switch:
		if _, err := s.p.Control.CheckSwitchover(ctx, a.Guest); err != nil {
			return err
		}
	case placement.Fill, placement.Move:
		if why := s.p.Hosts.Bars(ctx, a, step.To); why != "" {
			return fmt.Errorf("%w: %s", errdefs.ErrRefused, why)
		}
	}
	detail := map[string]any{"do": step.Do, "from": step.From, "to": step.To, "step": step.Text(), "reason": step.Why}
	if err := s.p.Log.Record(ctx, Actor, a.Guest, "place", detail); err != nil {
		return err
	}
	switch step.Do {
	case placement.Switch:
		if _, err := s.p.Control.Switchover(ctx, a.Guest, guests.SwitchoverOptions{Operator: Actor}); err != nil {
			return err
		}
		// A memory copy may outlast the placement lock. Balancing pauses until it is over: see history.observe.
		return s.p.Control.Await(ctx, a.Guest, func(now raftstate.Assignment) bool {
			if now.Mirrored && s.p.Control.CopiesMemory(ctx, a.Primary.Host, a.Guest) {
				s.memory.stirred = time.Now()
				return true
			}
			return now.RoleChanges() != a.RoleChanges()
		})
	case placement.Move:
		s.memory.sent(a.Guest, step.To)
		return s.p.Places.Set(ctx, a.Guest, hosts, Actor)
	case placement.CallOff:
		s.memory.sent(a.Guest, "")
		return s.p.Places.Set(ctx, a.Guest, hosts, Actor)
	}
	if step.From != "" && s.p.Reports.Unable(a, step.From) != "" {
		s.memory.shun(a.Guest, step.From, time.Now()) // a host reports nothing about a guest that is no longer its own
	}
	// Not through Relocator.Set, which would release a replica that has finished syncing meanwhile. The Raft state
	// rejects this command in that case.
	_, err := s.p.Node.Commit(ctx, raftstate.Command{Kind: raftstate.SetHosts, Guest: a.Guest, Term: a.Term, Hosts: hosts, Operator: Actor})
	return err
}
