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
	// clockSettles is how long after the guest has set its clock the cluster hears of it: some guests write field by field. Others set it last
	// of all before they switch off.
	clockSettles = 200 * time.Millisecond
	// clockRests bounds how often the cluster hears of it.
	clockRests = 10 * time.Second
	// clockAccuracy is the difference that two hosts' clocks may have, and a guest's that follows a time server.
	clockAccuracy = 5 * time.Second
)

// clockBase is what a new guest's hardware clock shows beyond this host's UTC.
func clockBase(clock string, now time.Time) time.Duration {
	if clock != raftstate.ClockLocal {
		return 0
	}
	_, east := now.Zone()
	return time.Duration(east) * time.Second
}

// clockOffset is what a guest's hardware clock shows beyond this host's UTC when it boots.
func clockOffset(s raftstate.Spec, now time.Time) time.Duration {
	return clockBase(s.Clock, now) + time.Duration(s.ClockOffset)*time.Second
}

// clockRecorder has the cluster remember what the guest has made of its hardware clock, as the battery of a real one does.
type clockRecorder struct {
	set     chan struct{}
	propose func(raftstate.Command)

	mu      sync.Mutex
	offset  time.Duration // beyond this host's UTC
	applied raftstate.Assignment
}

func newClockRecorder(propose func(raftstate.Command)) *clockRecorder {
	return &clockRecorder{set: make(chan struct{}, 1), propose: propose}
}

// heard takes what the clock shows since the guest has set it. It returns at once.
func (k *clockRecorder) heard(offset time.Duration) {
	k.mu.Lock()
	k.offset = offset
	k.mu.Unlock()
	select {
	case k.set <- struct{}{}:
	default:
	}
}

// follow takes the newest assignment.
func (k *clockRecorder) follow(a raftstate.Assignment) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.applied = a
}

// command is what is to be proposed, if anything. A guest for which nobody has chosen a clock has none that the cluster keeps: from the first such
// entry in its log on a cluster can't go back to the version before, and no guest is to decide that.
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

// run proposes what has settled. A word that is lost is not repeated: the guest sets its clock again, or nobody has missed it.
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

// proposeClock asks the daemon to have the cluster remember.
func (p *process) proposeClock(c raftstate.Command) { p.control.say(ipc.Message{Proposal: &c}) }
