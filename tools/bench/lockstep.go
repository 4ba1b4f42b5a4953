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
	differingDuration = 10 * time.Second
)

// modeSamples holds the measurements of the guest in one mode, or solo.
type modeSamples struct {
	matching, differing samples // milliseconds per reply
	primary, replica    samples // microseconds of CPU time per matching reply
}

// lockstep measures P13: what one client gains from lockstep. The ledger's replies never differ between the copies, so
// this is the best case. The worst case is a client that connects for each request.
func (b *bench) lockstep(ctx context.Context) error {
	return b.onStage(ctx, func(s *stage) error {
		var solo, checkpoints, always, chosen modeSamples
		for range b.count(4, 2) {
			for _, turn := range []struct {
				mode                raftstate.OutputMode
				matching, differing *modeSamples
			}{{raftstate.AlwaysLockstep, &always, nil}, {raftstate.Lockstep, nil, &chosen}, {raftstate.Checkpoints, &checkpoints, &checkpoints}} {
				if err := s.SetMode(ctx, turn.mode); err != nil {
					return err
				}
				if err := b.measureMode(ctx, s, turn.matching, turn.differing); err != nil {
					return fmt.Errorf("in mode %s: %w", turn.mode, err)
				}
			}
			other, err := s.PowerOffReplica(ctx)
			if err == nil {
				err = b.measureMode(ctx, s, &solo, nil)
			}
			if err == nil {
				err = s.RestoreReplica(ctx, other)
			}
			if err != nil {
				return fmt.Errorf("solo: %w", err)
			}
		}
		for _, c := range []struct {
			name string
			*modeSamples
		}{{"with checkpoints", &checkpoints}, {"in lockstep", &always}} {
			b.add(row(lockstepID, "GET, one client, "+c.name, "ms", c.matching).against(solo.matching.median()))
			b.add(row(lockstepID, "the primary's processor time for a GET, "+c.name, "us", c.primary).against(solo.primary.median()))
			b.add(row(lockstepID, "the replica's processor time for a GET, "+c.name, "us", c.replica))
		}
		b.add(row(lockstepID, "GET, added at p50 in lockstep", "ms", samples{always.matching.median() - solo.matching.median()}).atMost(lockstepAddedTarget).
			withNote("includes the link's round trip, which the target excludes"))
		b.add(row(lockstepID, "a connection for each request, in the mode lockstep", "ms", chosen.differing).against(checkpoints.differing.median()).atMost(differingTarget).
			withNote("the mean over an interval in which lockstep is attempted; the baseline uses checkpoints"))
		return nil
	})
}

// measureMode measures replies that match in both copies and replies that differ. A nil argument skips that kind.
func (b *bench) measureMode(ctx context.Context, s *stage, matching, differing *modeSamples) error {
	g, err := s.Refresh(ctx)
	if err != nil {
		return err
	}
	return s.Undisturbed(func() (err error) {
		if matching != nil {
			err = b.measureMatching(ctx, s, matching, g)
		}
		if differing != nil && err == nil {
			err = measureReconnecting(ctx, s, &differing.differing)
		}
		return err
	})
}

func (b *bench) measureMatching(ctx context.Context, s *stage, w *modeSamples, g *console.Guest) error {
	const warmUp = 200
	requests := warmUp + b.count(4000, 1000)
	primary, replica, err := s.MeasureCPU(g, func() error {
		return sendRequests(ctx, s, "GET", requests, func(i int, took time.Duration) {
			if i >= warmUp {
				w.matching.addTime(took)
			}
		})
	})
	w.primary.add(float64(primary.Microseconds()) / float64(requests))
	w.replica.add(float64(replica.Microseconds()) / float64(requests))
	return err
}

// measureReconnecting opens a new connection for each request for differingDuration, and adds the mean time per
// request.
func measureReconnecting(ctx context.Context, s *stage, mean *samples) error {
	began, requests := time.Now(), 0
	for ; time.Since(began) < differingDuration; requests++ {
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
