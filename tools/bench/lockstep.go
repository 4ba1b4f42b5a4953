package bench

import (
	"context"
	"fmt"
	"time"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/tools/demo"
	"github.com/pollux-ha/pollux/tools/lincheck"
)

const lockstepID = "P13"

const (
	// lockstepAddedTarget is the latency that lockstep may add, excluding the link's round trip, in milliseconds.
	lockstepAddedTarget = 0.1
	// differingTarget is the allowed ratio of latency in lockstep mode to that with checkpoints, if replies always
	// differ.
	differingTarget = 1.05
	// differingDuration is long enough for one lockstep attempt. Attempts are never more frequent than this.
	differingFor = 10 * time.Second
)

// modeSamples holds the measurements of the guest in one mode, or solo.
type way struct {
	alike, differing samples // milliseconds per reply
	primary, replica samples // microseconds of CPU time per matching reply
}

// lockstep measures P13: what one client gains from lockstep. The ledger's replies never differ between the copies, so
// this is the best case. The worst case is a client that connects for each request.
func (b *bench) lockstep(ctx context.Context) error {
	return b.onStage(ctx, func(s *stage) error {
		var alone, checkpoints, always, chosen way
		for range b.count(4, 2) {
			for _, turn := range []struct {
				mode             raftstate.OutputMode
				alike, differing *way
			}{{raftstate.AlwaysLockstep, &always, nil}, {raftstate.Lockstep, nil, &chosen}, {raftstate.Checkpoints, &checkpoints, &checkpoints}} {
				if err := s.SetMode(ctx, turn.mode); err != nil {
					return err
				}
				if err := b.askInTurn(ctx, s, turn.alike, turn.differing); err != nil {
					return fmt.Errorf("in mode %s: %w", turn.mode, err)
				}
			}
			other, err := s.Separate(ctx)
			if err == nil {
				err = b.askInTurn(ctx, s, &alone, nil)
			}
			if err == nil {
				err = s.Reunite(ctx, other)
			}
			if err != nil {
				return fmt.Errorf("solo: %w", err)
			}
		}
		for _, c := range []struct {
			name string
			*way
		}{{"with checkpoints", &checkpoints}, {"in lockstep", &always}} {
			b.add(row(lockstepID, "GET, one client, "+c.name, "ms", c.alike).against(alone.alike.median()))
			b.add(row(lockstepID, "the primary's processor time for a GET, "+c.name, "us", c.primary).against(alone.primary.median()))
			b.add(row(lockstepID, "the replica's processor time for a GET, "+c.name, "us", c.replica))
		}
		b.add(row(lockstepID, "GET, added at p50 in lockstep", "ms", samples{always.alike.median() - alone.alike.median()}).atMost(lockstepAddedTarget).
			noted("includes the link's round trip, which the target excludes"))
		b.add(row(lockstepID, "a connection for each request, in the mode lockstep", "ms", chosen.differing).against(checkpoints.differing.median()).atMost(differingTarget).
			noted("the mean over an interval in which lockstep is attempted; the baseline uses checkpoints"))
		return nil
	})
}

// measureMode measures replies that match in both copies and replies that differ. A nil argument skips that kind.
func (b *bench) askInTurn(ctx context.Context, s *stage, alike, differing *way) error {
	g, err := s.Fresh(ctx)
	if err != nil {
		return err
	}
	return s.Undisturbed(func() (err error) {
		if alike != nil {
			err = b.askAlike(ctx, s, alike, g)
		}
		if differing != nil && err == nil {
			err = askAnew(ctx, s, &differing.differing)
		}
		return err
	})
}

func (b *bench) askAlike(ctx context.Context, s *stage, w *way, g *console.Guest) error {
	const warmUp = 200
	requests := warmUp + b.count(4000, 1000)
	primary, replica, err := s.Spent(g, func() error {
		return ask(ctx, s, "GET", requests, func(i int, took time.Duration) {
			if i >= warmUp {
				w.alike.addTime(took)
			}
		})
	})
	w.primary.add(float64(primary.Microseconds()) / float64(requests))
	w.replica.add(float64(replica.Microseconds()) / float64(requests))
	return err
}

// measureReconnecting opens a new connection for each request for differingDuration, and adds the mean time per
// request.
func askAnew(ctx context.Context, s *stage, mean *samples) error {
	began, requests := time.Now(), 0
	for ; time.Since(began) < differingFor; requests++ {
		raw, err := s.Lab.Dial(ctx, demo.GuestAddress)
		if err != nil {
			return fmt.Errorf("connect to the guest: %w", err)
		}
		c := lincheck.NewConn(raw)
		_, err = c.Do("GET", "latency")
		if c.Close(); err != nil {
			return err
		}
	}
	mean.addTime(time.Since(began) / time.Duration(requests))
	return nil
}
