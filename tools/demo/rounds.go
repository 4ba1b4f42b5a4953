package demo

import (
	"context"
	"fmt"
	"time"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
)

// rounds runs the unattended rounds.
func (r *run) rounds(ctx context.Context, result *Result) error {
	for round := 1; round <= r.options.Rounds; round++ {
		strikes, err := r.round(ctx, round)
		result.Strikes = append(result.Strikes, strikes...)
		for _, s := range strikes {
			r.logStrike(s)
		}
		if err != nil {
			return fmt.Errorf("round %d: %w", round, err)
		}
		result.Rounds = round
	}
	return nil
}

// round runs one round. It begins and ends with a protected guest.
func (r *run) round(ctx context.Context, round int) ([]Strike, error) {
	name, err := r.awaitProtected(ctx)
	if err != nil {
		return nil, err
	}
	victim, err := r.cluster.host(name)
	if err != nil {
		return nil, err
	}
	switch r.options.Victim {
	case VictimReplica:
		victim = r.cluster.other(victim)
	case VictimWitness:
		victim = r.cluster.witness
	}
	if r.options.Mode == raftstate.AlwaysLockstep {
		waiting, cancel := context.WithTimeout(ctx, r.cluster.timeout(protectedTimeout))
		defer cancel()
		if _, err := r.monitor.await(waiting, "the guest was in lockstep", func(g *console.Guest) bool { return InLockstep(primary(g)) }); err != nil {
			return nil, err
		}
	}
	r.pause(ctx, 100*time.Millisecond, 1500*time.Millisecond)

	var strikes []Strike
	hit := func(victim *node) error {
		s, err := r.strike(ctx, round, r.options.Fault, victim)
		strikes = append(strikes, s)
		return err
	}
	switch r.options.During {
	case DuringSwitchover:
		err = r.hitDuringSwitchover(ctx, victim, hit)
	case DuringResync:
		err = r.hitDuringResync(ctx, round, victim, &strikes)
	default:
		err = hit(victim)
	}
	if err != nil || !r.options.Twice {
		return strikes, err
	}
	// Repeat the fault at once, on the member that now has the victim's role.
	if r.options.Victim != VictimWitness {
		if victim, err = r.cluster.host(r.monitor.latest().Primary); err != nil {
			return strikes, err
		}
		if r.options.Victim == VictimReplica {
			victim = r.cluster.other(victim)
		}
	}
	return strikes, hit(victim)
}

// hitDuringSwitchover requests a switchover and injects the fault into either host while it is in progress.
func (r *run) hitDuringSwitchover(ctx context.Context, primary *node, hit func(*node) error) error {
	victim := primary
	if r.random.IntN(2) == 1 {
		victim = r.cluster.other(primary)
	}
	switchoverErr := make(chan error, 1)
	switchoverCtx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	go func() {
		_, err := primary.client().Switchover(switchoverCtx, guestName, console.SwitchoverRequest{Operator: "demo", Wait: console.Wait{WaitSeconds: -1}})
		switchoverErr <- err
	}()
	// A switchover takes a few milliseconds, and its request a few more.
	r.pause(ctx, 0, 40*time.Millisecond)
	r.monitor.assume("switching")
	err := hit(victim)
	cancel()
	// The switchover may fail, because the fault may have come first.
	if err := <-switchoverErr; err != nil {
		r.logf("the switchover: %v", err)
	}
	return err
}

// hitDuringResync hits the primary, and hits that host again once it is back and resynchronizing.
func (r *run) hitDuringResync(ctx context.Context, round int, victim *node, strikes *[]Strike) error {
	var second *Strike
	r.afterRepair = func(ctx context.Context, _ *Strike) error {
		r.afterRepair = nil // once
		waiting, cancel := context.WithTimeout(ctx, protectedTimeout)
		defer cancel()
		// A short resync may finish between two polls; the fault then hits a complete replica.
		if _, err := r.monitor.await(waiting, "the failed host was resynchronizing", func(g *console.Guest) bool {
			return (g.State == "syncing" || g.Assignment.Mirrored || protected(g)) && hasProcess(g, victim.Name)
		}); err != nil {
			return err
		}
		s, err := r.strike(ctx, round, r.options.Fault, victim)
		second = &s
		return err
	}
	defer func() { r.afterRepair = nil }()
	first, err := r.strike(ctx, round, r.options.Fault, victim)
	*strikes = append(*strikes, first)
	if second != nil {
		*strikes = append(*strikes, *second)
	}
	return err
}

func hasProcess(g *console.Guest, host string) bool {
	for _, p := range g.Processes {
		if p.Host == host {
			return true
		}
	}
	return false
}

func (r *run) logStrike(s Strike) {
	text := fmt.Sprintf("round %d: %s", s.Round, s.Fault)
	if s.Variant != "" {
		text += " (" + s.Variant + ")"
	}
	text += fmt.Sprintf(" hit %s, the %s, while %s", s.Host, s.Victim, s.State)
	if s.Error != "" {
		r.logf("%s: %s", text, s.Error)
		return
	}
	r.logf("%s: first reply after %.1f ms, longest wait %.1f ms, now on %s, protected again after %.1f s",
		text, s.FailoverMs, s.WaitMs, s.PrimaryAfter, s.ProtectedAgainMs/1000)
}
