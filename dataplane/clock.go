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
	// clockSettles is the delay between the guest setting its clock and the proposal. Some guests write the clock field
	// by field, but others set it just before they power off.
	clockSettles = 200 * time.Millisecond
	// clockRests is the minimum interval between two proposals.
	clockRests = 10 * time.Second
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

// heard records the offset to which the guest has set its RTC. It does not block.
func (k *clockRecorder) heard(offset time.Duration) {
	k.mu.Lock()
	k.offset = offset
	k.mu.Unlock()
	select {
	case k.set <- struct{}{}:
	default:
	}
}

// follow records the latest assignment.
func (k *clockRecorder) follow(a raftstate.Assignment) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.applied = a
}

// command returns the command to propose, if any. Nothing is stored for a guest without a configured clock: the first
// such log entry prevents a downgrade to the previous version, and a guest must not be able to cause that.
func (k *clockRecorder) command(self raftstate.ProcessID, now time.Time) (c raftstate.Command, ok bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	a := k.applied
	own := k.offset - clockBase(a.Spec.Clock, now)
	if a.Spec.Clock == "" || !a.Runs() || a.Primary != self || (own-time.Duration(a.Spec.ClockOffset)*time.Second).Abs() < clockAccuracy {
		return c, false
	}
	seconds := max(math.MinInt32, min(math.MaxInt32, own.Round(time.Second)/time.Second))
	return raftstate.Command{
		Kind: raftstate.SetClock, Guest: a.Guest, Term: a.Term, By: self, ID: fmt.Sprintf("clock-%d-%d", self.Incarnation, now.UnixNano()), ClockOffset: int32(seconds),
	}, true
}

// run proposes each RTC change once it has settled. A lost proposal is not retried: a guest that notices sets its clock
// again.
func (k *clockRecorder) run(ctx context.Context, self raftstate.ProcessID, settles time.Duration) {
	for {
		select {
		case <-k.set:
		case <-ctx.Done():
			return
		}
		select {
		case <-time.After(settles):
		case <-ctx.Done():
			return
		}
		c, ok := k.command(self, time.Now())
		if !ok {
			continue
		}
		k.propose(c)
		select {
		case <-time.After(clockRests):
		case <-ctx.Done():
			return
		}
	}
}

// proposeClock sends the proposal to the daemon.
func (p *process) proposeClock(c raftstate.Command) { p.control.say(ipc.Message{Proposal: &c}) }
