package bench

import (
	"context"
	"fmt"
	"time"

	"github.com/pollux-ha/pollux/tools/demo"
	"github.com/pollux-ha/pollux/tools/lincheck"
)

const (
	switchID      = "P4s"
	switchTarget  = 10 // milliseconds
	switchClients = 6
)

// switchovers measures the gap that clients see when the roles are exchanged (P4s).
func (b *bench) switchovers(ctx context.Context) error {
	return b.withClients(ctx, switchClients, "switch", func(s *demo.Stage, recorder *lincheck.Recorder) error {
		if err := b.switchover(ctx, s, recorder); err != nil {
			return err
		}
		if err := b.switchoverWaits(ctx, s); err != nil || b.profiler == nil {
			return err
		}
		return b.profiler.Take(ctx, s, Load{ID: switchID, Case: "beside the clients", Own: true, Unit: "switchover", Moves: true, Run: func(ctx context.Context) (int, error) {
			const times = 6 // even, so that the original process is the primary at the end
			for range times {
				if err := s.Switchover(ctx); err != nil {
					return 0, err
				}
			}
			return times, nil
		}}, true)
	})
}

func (b *bench) switchoverWaits(ctx context.Context, s *demo.Stage) error {
	ctx, disconnect := context.WithCancel(ctx)
	defer disconnect()
	pingers, err := demo.NewPingers(ctx, s.Dial)
	if err != nil {
		return err
	}
	return b.addWaits(ctx, s, pingers, switchID, fmt.Sprintf("%d connections, the longest wait", demo.PingConnections), s.Switchover)
}

func (b *bench) switchover(ctx context.Context, s *demo.Stage, recorder *lincheck.Recorder) error {
	var gaps, usual, silences samples
	defer func() {
		q := usual.quantiles()
		b.add(row(switchID, fmt.Sprintf("%d clients, the longest gap of any of them", switchClients), "ms", gaps).atMost(switchTarget).
			withNote("the longest time between two replies on one connection around a switchover, including client think time; "+
				"undisturbed it is %s ms (p50), %s ms (p99). A lost request is retransmitted after 200 ms",
				number(round(q.p50)), number(round(q.p99))))
		b.add(row(switchID, fmt.Sprintf("%d clients, no reply to any of them", switchClients), "ms", silences).
			withNote("the longest time around a switchover in which no client received a reply"))
	}()
	for range b.count(20, 5) {
		if err := recorder.AwaitReplies(ctx, recorder.Now(), switchClients); err != nil {
			return err
		}
		begin := recorder.Now()
		if err := s.Switchover(ctx); err != nil {
			return err
		}
		if err := recorder.AwaitReplies(ctx, recorder.Now(), switchClients); err != nil {
			return fmt.Errorf("some clients receive no replies after the switchover: %w", err)
		}
		end := recorder.Now()
		gaps.addTime(recorder.LongestWait(begin, end))
		silences.addTime(recorder.LongestSilence(begin, end).Duration())
		// Baseline: at least as long again, without a switchover.
		if err := wait(ctx, max(end-begin, 200*time.Millisecond)); err != nil {
			return err
		}
		usual.addTime(recorder.LongestWait(end, recorder.Now()))
	}
	return nil
}
