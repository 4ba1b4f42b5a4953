package dataplane

import (
	"fmt"
	"sync"
	"time"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/lockstep/netcompare"
	"github.com/pollux-ha/pollux/replica/fork"
)

// replayLimits keep a replay within ipc.MaxCompareBytes, together with fork.TrafficBytes.
var replayLimits = netcompare.Limits{Timeout: 10 * time.Second, Bytes: 12 << 20, Repeats: 4 << 20, Flows: 32768}

const (
	// offerInterval is the retry interval for a frame that a NIC has no buffer for. replayReportInterval is how often
	// progress is reported to the daemon.
	offerInterval        = 200 * time.Microsecond
	replayReportInterval = 250 * time.Millisecond
	// A fork that does not reply is prompted after minPromptDelay, and then with a backoff up to maxPromptDelay.
	minPromptDelay, maxPromptDelay = 5 * time.Millisecond, 500 * time.Millisecond
	// neighbourQueryTimeout is how long to wait for the fork to repeat a neighbour query of the guest. It may not need to.
	neighbourQueryTimeout = 200 * time.Millisecond
)

// replay feeds a fork the frames that the running guest received, and compares the output of both. The fork's output
// goes nowhere else.
//
// The fork and its clock lag by the time that it took to copy the memory. The fork receives each frame at the same
// offset from the fork point as the guest did, but only after it has sent everything that the guest had sent by then,
// because a client's next request acknowledges the previous reply.
type replay struct {
	discardOutput
	transmitted chan struct{} // capacity 1

	mu       sync.Mutex // taken after the device lock
	comparer *netcompare.Comparer
	began    time.Time // when the fork resumed from the fork point
}

func newReplay() *replay {
	return &replay{transmitted: make(chan struct{}, 1), comparer: netcompare.New(replayLimits)}
}

// begin must be called just before the fork's vCPUs start.
func (r *replay) begin() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.began = time.Now()
}

func (r *replay) Transmit(nic int, frame []byte) {
	r.with(func(c *netcompare.Comparer) { c.Sent(netcompare.Copy, uint8(nic), frame, time.Since(r.began)) })
	select {
	case r.transmitted <- struct{}{}:
	default:
	}
}

// compareState is a snapshot of the comparer's state.
type compareState struct{ replyPending, queryPending, done bool }

// with calls do with r.mu held, and returns the comparer's resulting state.
func (r *replay) with(do func(*netcompare.Comparer)) compareState {
	r.mu.Lock()
	defer r.mu.Unlock()
	c := r.comparer
	do(c)
	return compareState{c.Owed(), c.NeighbourRequestPending(), c.Verdict() != nil}
}

// run replays span of the guest's traffic, stopping at the first difference. offer delivers a frame to the fork if its
// NIC has a buffer. report receives the progress.
func (r *replay) run(span time.Duration, next func() (fork.TrafficRecord, error), offer func(nic int, frame []byte) bool, report func(ipc.Comparison)) ipc.Comparison {
	for reported := time.Now(); ; {
		p, err := next()
		if err != nil {
			return r.outcome(err)
		}
		if r.with(func(c *netcompare.Comparer) { c.Advance(min(p.At, span)) }).done || p.At >= span {
			return r.outcome(nil)
		}
		switch p.FrameKind {
		case fork.Received:
			if err := r.deliver(p, offer); err != nil {
				return r.outcome(err)
			}
		case fork.Sent:
			if r.await(p, offer) {
				return r.outcome(nil)
			}
		case fork.EpochEnd:
		}
		if time.Since(reported) >= replayReportInterval {
			reported = time.Now()
			current, _ := r.progress()
			report(current)
		}
	}
}

// deliver delivers a frame to the fork when it is due.
func (r *replay) deliver(p fork.TrafficRecord, offer func(int, []byte) bool) error {
	time.Sleep(time.Until(r.began.Add(p.At)))
	r.with(func(c *netcompare.Comparer) { c.Receive(p.NIC, p.Data) })
	for first := time.Now(); !offer(int(p.NIC), p.Data); time.Sleep(offerInterval) {
		if time.Since(first) > replayLimits.Timeout {
			return fmt.Errorf("NIC %d of the fork has not taken a frame for %v", p.NIC, replayLimits.Timeout)
		}
	}
	return nil
}

// await waits for the fork to send what the guest sent in p, and reports whether the comparison is over.
func (r *replay) await(p fork.TrafficRecord, offer func(int, []byte) bool) bool {
	s := r.with(func(c *netcompare.Comparer) { c.Sent(netcompare.Guest, p.NIC, p.Data, p.At) })
	timeout := replayLimits.Timeout
	if !s.replyPending {
		timeout = neighbourQueryTimeout
	}
	// If a timer in the guest sent the frame, the fork's timer will not fire any earlier.
	early, pause := max(time.Until(r.began.Add(p.At)), 0), minPromptDelay
	deadline, prompt := time.After(early+timeout), time.After(early+pause)
	for (s.replyPending || s.queryPending) && !s.done {
		select {
		case <-r.transmitted:
			s = r.with(func(*netcompare.Comparer) {})
		case <-prompt:
			var frames []netcompare.Frame
			s = r.with(func(c *netcompare.Comparer) { frames = c.Prompt(p.NIC, p.Data) })
			for _, f := range frames {
				offer(int(f.NIC), f.Data)
			}
			pause = min(2*pause, maxPromptDelay)
			prompt = time.After(pause)
		case <-deadline:
			return r.with((*netcompare.Comparer).GiveUp).done
		}
	}
	return s.done
}

func (r *replay) progress() (ipc.Comparison, *netcompare.Verdict) {
	r.mu.Lock()
	defer r.mu.Unlock()
	t := r.comparer.Tally()
	return ipc.Comparison{Seconds: t.Until.Seconds(), Answers: t.Answers, Bytes: t.Bytes, Connections: t.Connections}, r.comparer.Verdict()
}

// outcome returns the result of a finished replay. interrupted is the error that cut it short, or nil.
func (r *replay) outcome(interrupted error) ipc.Comparison {
	switch c, v := r.progress(); {
	case v != nil && v.Differs():
		return c.Ended(ipc.Different, v.String())
	case v != nil:
		return c.Ended(ipc.Incomplete, v.String())
	case interrupted != nil:
		return c.Ended(ipc.Incomplete, interrupted.Error())
	case c.Bytes == 0:
		return c.Ended(ipc.Incomplete, "the guest has sent no responses meanwhile")
	default:
		return c.Ended(ipc.Same, "")
	}
}
