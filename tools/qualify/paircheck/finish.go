package paircheck

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"strconv"
	"time"

	"github.com/pollux-ha/pollux/cluster/host/inventory"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/tools/lincheck"
	"github.com/pollux-ha/pollux/tools/qualify"
	"github.com/pollux-ha/pollux/tools/qualify/steps"
)

// guestMAC returns a random, locally administered unicast address.
func guestMAC() string {
	mac := net.HardwareAddr{0x02, 0, 0, 0, 0, 0}
	rand.Read(mac[1:])
	return mac.String()
}

const (
	lastReplyTimeout = 30 * time.Second
	verifyTimeout    = time.Minute
	bootPollInterval = 10 * time.Millisecond
	bootDialTimeout  = 100 * time.Millisecond // short, because a request to a guest that has not booted is lost
)

var resetQuestion = question("takeover.reset", "Reset")

// finish stops the clients, resets the guest repeatedly, and evaluates the recorded history.
func (s *testRun) finish(ctx, guestCtx context.Context) {
	results := seen{}
	s.workload.Stop()
	select {
	case err := <-s.ended:
		if err != nil {
			results.failures = append(results.failures, err.Error())
		}
	case <-time.After(lastReplyTimeout):
		results.stuck = true
	case <-guestCtx.Done():
	}
	s.run.Do(ctx, steps.Step{Question: resetQuestion, Limit: time.Duration(s.Rounds) * roundTimeout, Run: whileGuestExists(guestCtx, s.resets)})
	s.run.Do(ctx, steps.Step{Question: historyQuestion, Limit: verifyTimeout + 2*linearizabilityTimeout, Run: whileGuestExists(guestCtx, func(ctx context.Context) ([]qualify.Check, error) {
		reading, cancel := context.WithTimeout(ctx, verifyTimeout)
		defer cancel()
		// Acknowledged writes must have survived the resets, too.
		results.verifyErr = s.workload.Verify(reading)
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		results.resets, results.errors = s.workload.Resets(), s.workload.ServerErrors()
		results.failures = append(results.failures, s.workload.Failures()...)
		results.report = lincheck.Check(s.recorder.Operations(), linearizabilityTimeout)
		return []qualify.Check{evaluateHistory(results)}, nil
	})})
}

// resets resets the guest once per round. Connections are lost, as with any reboot, but acknowledged writes and the
// guest's protection must survive.
func (s *testRun) resets(ctx context.Context) ([]qualify.Check, error) {
	var took []time.Duration
	for i := range s.Rounds {
		before, err := s.protected(ctx)
		if err != nil {
			return nil, err
		}
		value := strconv.Itoa(i)
		if _, err := s.request(ctx, dialTimeout, "SET", "reset", value); err != nil {
			return nil, err
		}
		begun := time.Now()
		if _, err := s.Client.Reset(ctx, before.Name, console.ResetRequest{Operator: s.Operator}); err != nil {
			return nil, err
		}
		found, err := s.awaitBoot(ctx, begun)
		if err != nil {
			return []qualify.Check{resetQuestion.Failed(fmt.Sprintf("%d of %d: %v", i+1, s.Rounds, err), lostAdvice(s.name))}, nil
		}
		took = append(took, time.Since(begun))
		s.run.Progressf("  %d of %d: on %s, responding after %s", i+1, s.Rounds, before.Primary, duration(float64(took[i].Milliseconds())))
		after, err := s.protected(ctx)
		if err != nil {
			return nil, err
		}
		switch {
		case found != value:
			return []qualify.Check{resetQuestion.Failed(fmt.Sprintf("the guest has %q, but %q was acknowledged before the reset", found, value),
				"The host's storage loses flushed writes: qualify that host separately (disk.durable).").Vital()}, nil
		case after.Primary != before.Primary:
			return []qualify.Check{resetQuestion.Warning(fmt.Sprintf("a reset was mistaken for a fault, and the guest failed over from %s to %s", before.Primary, after.Primary),
				"Check the CPU load on the hosts.")}, nil
		}
	}
	t := inventory.Summarize(took)
	return []qualify.Check{resetQuestion.Passed("protected throughout; responding after " + formatTimes(t)).
		With(figure("time to first reply", t, 0))}, nil
}

// awaitBoot waits for a reply from a guest that has booted after since, and returns its value of the key "reset".
func (s *testRun) awaitBoot(ctx context.Context, since time.Time) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, replyTimeout)
	defer cancel()
	last := errors.New("the guest did not reboot")
	for {
		// The guest's clock counts from its boot.
		r, err := s.request(ctx, bootDialTimeout, "LEDGER.TIME")
		if err == nil && time.Duration(r.Number)*time.Microsecond < time.Since(since) {
			if r, err = s.request(ctx, dialTimeout, "GET", "reset"); err == nil {
				return r.Text, nil
			}
		}
		if err != nil {
			last = err
		}
		select {
		case <-time.After(bootPollInterval):
		case <-ctx.Done():
			return "", fmt.Errorf("the guest is not responding: %w", last)
		}
	}
}

// request sends one command on a new connection.
func (s *testRun) request(ctx context.Context, timeout time.Duration, args ...string) (lincheck.Reply, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	c, err := s.lan.dial(ctx)
	if err != nil {
		return lincheck.Reply{}, err
	}
	defer c.Close()
	if deadline, ok := ctx.Deadline(); ok {
		_ = c.SetDeadline(deadline) // cannot fail on an open connection
	}
	r, err := lincheck.NewConn(c).Do(args...)
	if err == nil && r.Type == lincheck.ErrorReply {
		err = fmt.Errorf("%s returned %s", args[0], r.Text)
	}
	return r, err
}
