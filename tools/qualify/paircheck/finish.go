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
	lastReply  = 30 * time.Second
	verifyTime = time.Minute
	bootEvery  = 10 * time.Millisecond
	bootDial   = 100 * time.Millisecond // short, because a request to a guest that has not booted is lost
)

var askReset = question("takeover.reset", "Reset")

// finish stops the clients, resets the guest repeatedly, and evaluates the recorded history.
func (s *stage) finish(ctx, lives context.Context) {
	what := seen{}
	s.workload.Stop()
	select {
	case err := <-s.ended:
		if err != nil {
			what.failures = append(what.failures, err.Error())
		}
	case <-time.After(lastReply):
		what.stuck = true
	case <-lives.Done():
	}
	s.run.Do(ctx, steps.Step{Question: askReset, Limit: time.Duration(s.Rounds) * roundTime, Run: while(lives, s.resets)})
	s.run.Do(ctx, steps.Step{Question: askHistory, Limit: verifyTime + 2*checkTime, Run: while(lives, func(ctx context.Context) ([]qualify.Check, error) {
		reading, cancel := context.WithTimeout(ctx, verifyTime)
		defer cancel()
		// Acknowledged writes must have survived the resets, too.
		what.unread = s.workload.Verify(reading)
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		what.resets, what.errors = s.workload.Resets(), s.workload.ServerErrors()
		what.failures = append(what.failures, s.workload.Failures()...)
		what.report = lincheck.Check(s.recorder.Operations(), checkTime)
		return []qualify.Check{judgeHistory(what)}, nil
	})})
}

// resets resets the guest once per round. Connections are lost, as with any reboot, but acknowledged writes and the
// guest's protection must survive.
func (s *stage) resets(ctx context.Context) ([]qualify.Check, error) {
	var took []time.Duration
	for i := range s.Rounds {
		before, err := s.protected(ctx)
		if err != nil {
			return nil, err
		}
		value := strconv.Itoa(i)
		if _, err := s.tell(ctx, dialTime, "SET", "reset", value); err != nil {
			return nil, err
		}
		begun := time.Now()
		if _, err := s.Client.Reset(ctx, before.Name, console.ResetRequest{Operator: s.Operator}); err != nil {
			return nil, err
		}
		found, err := s.booted(ctx, begun)
		if err != nil {
			return []qualify.Check{askReset.Failed(fmt.Sprintf("%d of %d: %v", i+1, s.Rounds, err), lostAdvice(s.name))}, nil
		}
		took = append(took, time.Since(begun))
		s.run.Tell("  %d of %d: on %s, responding after %s", i+1, s.Rounds, before.Primary, duration(float64(took[i].Milliseconds())))
		after, err := s.protected(ctx)
		if err != nil {
			return nil, err
		}
		switch {
		case found != value:
			return []qualify.Check{askReset.Failed(fmt.Sprintf("the guest has %q, but %q was acknowledged before the reset", found, value),
				"The host's storage loses flushed writes: qualify that host separately (disk.durable).").Vital()}, nil
		case after.Primary != before.Primary:
			return []qualify.Check{askReset.Warning(fmt.Sprintf("a reset was mistaken for a fault, and the guest failed over from %s to %s", before.Primary, after.Primary),
				"Check the CPU load on the hosts.")}, nil
		}
	}
	t := inventory.Summarize(took)
	return []qualify.Check{askReset.Passed("protected throughout; responding after " + spread(t)).
		With(figure("time to first reply", t, 0))}, nil
}

// awaitBoot waits for a reply from a guest that has booted after since, and returns its value of the key "reset".
func (s *stage) booted(ctx context.Context, since time.Time) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, servedTime)
	defer cancel()
	last := errors.New("the guest did not reboot")
	for {
		// The guest's clock counts from its boot.
		r, err := s.tell(ctx, bootDial, "LEDGER.TIME")
		if err == nil && time.Duration(r.Number)*time.Microsecond < time.Since(since) {
			if r, err = s.tell(ctx, dialTime, "GET", "reset"); err == nil {
				return r.Text, nil
			}
		}
		if err != nil {
			last = err
		}
		select {
		case <-time.After(bootEvery):
		case <-ctx.Done():
			return "", fmt.Errorf("the guest is not responding: %w", last)
		}
	}
}

// request sends one command on a new connection.
func (s *stage) tell(ctx context.Context, patience time.Duration, words ...string) (lincheck.Reply, error) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	c, err := s.lan.dial(ctx)
	if err != nil {
		return lincheck.Reply{}, err
	}
	defer c.Close()
	if deadline, ok := ctx.Deadline(); ok {
		_ = c.SetDeadline(deadline) // cannot fail on an open connection
	}
	r, err := lincheck.NewConn(c).Do(words...)
	if err == nil && r.Type == lincheck.ErrorReply {
		err = fmt.Errorf("%s returned %s", words[0], r.Text)
	}
	return r, err
}
