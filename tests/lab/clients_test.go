package lab

import (
	"context"
	"net"
	"time"

	"github.com/pollux-ha/pollux/tools/lincheck"
)

// clients talk to a small guest of ours, and record every request and its reply.
type clients struct {
	s        *trial
	recorder *lincheck.Recorder
	workload *lincheck.Workload
	over     chan error // the workload's end
}

const (
	servedClients = 4 // each with a connection of its own and one request at a time
	// servedThink is their pause between two requests. They live in real time, and a slow host does nothing else but answer clients
	// that ask at once: it was four minutes until a guest was protected.
	servedThink = 400 * time.Millisecond
)

// call has clients talk to the guest at this address, with this pause between two requests, and waits until each has an answer.
func call(ctx context.Context, s *trial, address string, think time.Duration) *clients {
	s.Helper()
	c := &clients{s: s, recorder: lincheck.NewRecorder(), over: make(chan error, 1)}
	client := s.l.Client("client")
	c.workload = &lincheck.Workload{
		Recorder: c.recorder, Connections: servedClients, Think: s.l.Long(think), Prefix: "takeover", Seed: 1,
		Dial: func(ctx context.Context) (conn net.Conn, err error) {
			err = until(ctx, "the guest takes a connection", time.Second, func() (bool, error) {
				ctx, cancel := context.WithTimeout(ctx, s.l.Long(5*time.Second))
				defer cancel()
				conn, err = client.Dial(ctx, "tcp4", net.JoinHostPort(address, "6379"))
				return err == nil, err
			})
			return conn, err
		},
	}
	go func() { c.over <- c.workload.Run(ctx, 0) }()
	c.answers(ctx)
	return c
}

// answers waits until each client has a reply to a request that it sends from now on.
func (c *clients) answers(ctx context.Context) {
	c.s.Helper()
	c.s.must("all clients have an answer", c.recorder.AwaitReplies(ctx, c.recorder.Now(), servedClients))
}

// verifyHistory ends the clients, reads everything that was ever written, and fails the test if anything was lost,
// duplicated or out of order, or if a connection did not survive.
func (c *clients) verifyHistory(ctx context.Context) {
	c.s.Helper()
	c.workload.Stop()
	select {
	case err := <-c.over:
		c.s.must("the clients come to their end", err)
	case <-ctx.Done():
		c.s.Fatal("a client still waits for its reply")
	}
	c.s.must("everything is read again", c.workload.Verify(ctx))
	r := lincheck.Check(c.recorder.Operations(), time.Minute)
	c.s.Logf("%d requests, %d acknowledged writes, longest wait %.1f s", r.Operations, r.Acknowledged, c.recorder.LongestWait(0, c.recorder.Now()).Seconds())
	if !r.Good() || r.Unanswered > 0 || r.Acknowledged == 0 || c.workload.Resets() > 0 || c.workload.ServerErrors() > 0 {
		c.s.Errorf("%d connections lost, %d error replies; %+v; %v", c.workload.Resets(), c.workload.ServerErrors(), r, c.workload.Failures())
	}
}
