package dataplane

import (
	"context"
	"fmt"
	"math"
	"sync"
	"time"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

const (
	// clockSettleDelay is the delay between the guest setting its clock and the proposal. Some guests write the clock field
	// by field, but others set it just before they power off.
	clockSettleDelay = 200 * time.Millisecond
	// clockProposalInterval is the minimum interval between two proposals.
	clockProposalInterval = 10 * time.Second
	// clockAccuracy is the skew tolerated between two hosts' clocks, and in a guest that follows a time server.
	clockAccuracy = 5 * time.Second
)

// clockBase returns the offset of a new guest's RTC from this host's UTC.
func clockBase(clock string, now time.Time) time.Duration {
	if clock != raftstate.ClockLocal {
		return 0
	}
	_, east := now.Zone()
	return time.Duration(east) * time.Second
}

// clockOffset returns the offset of a guest's RTC from this host's UTC at boot.
func clockOffset(s raftstate.Spec, now time.Time) time.Duration {
	return clockBase(s.Clock, now) + time.Duration(s.ClockOffset)*time.Second
}

// clockRecorder stores the guest's RTC setting in the Raft state, which acts as the battery of a real RTC.
type clockRecorder struct {
	set     chan struct{}
	propose func(raftstate.Command)

	mu      sync.Mutex
	offset  time.Duration // from this host's UTC
	applied raftstate.Assignment
}

func newClockRecorder(propose func(raftstate.Command)) *clockRecorder {
	return &clockRecorder{set: make(chan struct{}, 1), propose: propose}
}

// onClockSet records the offset to which the guest has set its RTC. It does not block.
func (r *clockRecorder) onClockSet(offset time.Duration) {
	r.mu.Lock()
	r.offset = offset
	r.mu.Unlock()
	select {
	case r.set <- struct{}{}:
	default:
	}
}

// setAssignment records the latest assignment.
func (r *clockRecorder) setAssignment(a raftstate.Assignment) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.applied = a
}

// command returns the command to propose, if any. Nothing is stored for a guest without a configured clock: the first
// such log entry prevents a downgrade to the previous version, and a guest must not be able to cause that.
func (r *clockRecorder) command(self raftstate.ProcessID, now time.Time) (c raftstate.Command, ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	a := r.applied
	guestOffset := r.offset - clockBase(a.Spec.Clock, now)
	if a.Spec.Clock == "" || !a.Runs() || a.Primary != self || (guestOffset-time.Duration(a.Spec.ClockOffset)*time.Second).Abs() < clockAccuracy {
		return c, false
	}
	seconds := max(math.MinInt32, min(math.MaxInt32, guestOffset.Round(time.Second)/time.Second))
	return raftstate.Command{
		Kind: raftstate.SetClock, Guest: a.Guest, Term: a.Term, By: self, ID: fmt.Sprintf("clock-%d-%d", self.Incarnation, now.UnixNano()), ClockOffset: int32(seconds),
	}, true
}

// run proposes each RTC change once it has settled. A lost proposal is not retried: a guest that notices sets its clock
// again.
func (r *clockRecorder) run(ctx context.Context, self raftstate.ProcessID, settleDelay time.Duration) {
	for {
		select {
		case <-r.set:
		case <-ctx.Done():
			return
		}
		select {
		case <-time.After(settleDelay):
		case <-ctx.Done():
			return
		}
		c, ok := r.command(self, time.Now())
		if !ok {
			continue
		}
		r.propose(c)
		select {
		case <-time.After(clockProposalInterval):
		case <-ctx.Done():
			return
		}
	}
}

// proposeClock sends the proposal to the daemon.
func (p *process) proposeClock(c raftstate.Command) { p.control.send(ipc.Message{Proposal: &c}) }
