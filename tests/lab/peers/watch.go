package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pollux-ha/pollux/tools/demo"
	"github.com/pollux-ha/pollux/tools/lincheck"
)

// watchers are clients that check every reply, each on one connection.
const watchers = 6

// settled is for how long the guest works before something happens to it, and after it.
const settled = 500 * time.Millisecond

// watch has something happen to the guest while clients work with it, and notes what they see. Under load 50 clients of redis-benchmark
// are there as well. The error is that of what was to happen; where clients get no replies after it, that is a figure.
func (t *trial) watch(ctx context.Context, s *system, e event, load bool, happen func(context.Context) error) error {
	if t.calm {
		return happen(ctx)
	}
	recorder := lincheck.NewRecorder()
	work := &lincheck.Workload{
		Dial: t.dial, Recorder: recorder, Connections: watchers, Think: 5 * time.Millisecond, Prefix: string(e), Seed: 1,
	}
	working, stop := context.WithCancel(ctx)
	defer stop()
	over := make(chan error, 1)
	go func() { over <- work.Run(working, 0) }()
	if err := everybodyServed(ctx, recorder); err != nil {
		stop()
		return fmt.Errorf("before anything happened: %w", errors.Join(err, <-over))
	}
	var crowd *demo.Load
	if load {
		var err error
		if crowd, err = demo.StartLoad(t.lab); err != nil {
			return err
		}
	}
	time.Sleep(settled)

	begin := recorder.Now()
	failure := happen(ctx)
	served := failure
	if served == nil {
		served = everybodyServed(ctx, recorder)
	}
	time.Sleep(settled) // what comes after the first replies belongs to it
	end := recorder.Now()
	if crowd != nil {
		if err := crowd.Stop(); err != nil {
			s.Resets++ // at least: it ends with its first connection that does
			t.fail(s, string(e), err)
		}
	}
	switch {
	case served == nil:
		s.Gaps[e] = &gap{
			OutageMs: milliseconds(recorder.LongestSilence(begin, end).Duration()),
			ClientMs: milliseconds(recorder.LongestWait(begin, end)),
		}
		t.logf("%s, %s: no replies for %.1f ms, and for one client for %.1f ms", s.Name, e, s.Gaps[e].OutageMs, s.Gaps[e].ClientMs)
	case failure == nil:
		t.fail(s, string(e), served)
		fallthrough
	default:
		s.Gaps[e] = nil
	}

	work.Stop()
	giveUp := time.AfterFunc(5*time.Second, stop) // a client may be waiting for a reply that never comes
	defer giveUp.Stop()
	if err := <-over; err != nil {
		return errors.Join(failure, err)
	}
	t.verify(ctx, s, e, work)
	return failure
}

// everybodyServed waits until each client has got a reply to a request that it sends from now on.
func everybodyServed(ctx context.Context, r *lincheck.Recorder) error {
	ctx, cancel := context.WithTimeout(ctx, waitTimeout)
	defer cancel()
	if err := r.AwaitReplies(ctx, r.Now(), watchers); err != nil {
		return fmt.Errorf("not every client gets replies: %w", err)
	}
	return nil
}

// verify checks all replies that the clients got, together with the server's current value of each key.
func (t *trial) verify(ctx context.Context, s *system, e event, work *lincheck.Workload) {
	ctx, cancel := context.WithTimeout(ctx, waitTimeout)
	defer cancel()
	if err := work.Verify(ctx); err != nil {
		t.fail(s, string(e), err)
	}
	r := lincheck.Check(work.Recorder.Operations(), waitTimeout)
	wrong := r.LostWrites + r.StaleReads + r.CorruptReads + r.Duplicated
	switch r.Linearizable {
	case lincheck.NotLinearizable:
		wrong = max(1, wrong)
	case lincheck.Undecided:
		t.fail(s, string(e), errors.New("the time did not suffice to check all answers"))
	}
	s.Resets += work.Resets()
	s.Unanswered += r.Unanswered
	s.Wrong += wrong
	for _, what := range [][]string{work.Failures(), r.Findings} {
		for _, example := range what[:min(3, len(what))] {
			t.fail(s, string(e), errors.New(example))
		}
	}
}

func milliseconds(d time.Duration) float64 { return float64(d.Microseconds()) / 1000 }
