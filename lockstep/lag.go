package lockstep

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/lockstep/primaryfsm"
)

const (
	// lateAckFactor is how long, in multiples of Config.Silence, an epoch may be unacknowledged before the replica
	// counts as slow.
	lateAckFactor = 2
	// A dropped replica is retried after minLagBackoff. The backoff doubles each time, up to maxLagBackoff, and is
	// reset once the replica has kept up for maxLagBackoff.
	minLagBackoff = 30 * time.Second
	maxLagBackoff = 30 * time.Minute
	// releaseBackoff is how long a replica that an operator has released is not dialed. By then another process has
	// replaced it, or it is dialed again.
	releaseBackoff = 10 * time.Second
)

const tooSlow = "the replica could not keep up"

// replicaLag tracks a replica that can't keep up.
type replicaLag struct {
	limit     time.Duration // value of waited at which the replica is dropped for a while; 0 for never
	waited    time.Duration // time that the guest has waited for the replica, minus time that it has not
	updatedAt time.Duration // when waited was last updated
	backoff   time.Duration // current backoff
	until     time.Duration // end of the backoff; 0 if there is none
	dropped   time.Duration // when the last backoff began
	why       string        // reason for the backoff
	host      string        // host of the last replica

	released raftstate.ProcessID // the replica that the backoff is for, if an operator released it

	mirrorAfter time.Duration // the alternative to limit: the guest falls back to a mirror
	mirrorUntil time.Duration // end of that fallback
}

// setHost ends the backoff if the replica moves to another host, which has not been slow.
func (s *replicaLag) setHost(host string) {
	if host != "" && host != s.host {
		s.host, s.until, s.mirrorUntil = host, 0, 0
	}
}

// setProcess ends the backoff of a released replica once another process has replaced it.
func (s *replicaLag) setProcess(p raftstate.ProcessID) {
	if !s.released.IsZero() && !p.IsZero() && p != s.released {
		s.released, s.until = raftstate.ProcessID{}, 0
	}
}

// configure applies the guest's configured policy for a slow replica.
func (s *replicaLag) configure(spec raftstate.Spec) {
	s.limit = time.Duration(spec.DropReplicaMS) * time.Millisecond
	if s.mirrorAfter = time.Duration(spec.MirrorAfterMS) * time.Millisecond; s.mirrorAfter == 0 && s.limit == 0 {
		s.mirrorUntil = 0
	}
}

// backoffReason returns the reason why dialing a replica is paused, or "" if it is not.
func (s *replicaLag) backoffReason(now time.Duration) string {
	if now >= s.until {
		return ""
	}
	return s.why
}

// count records whether the guest is waiting for the replica, and returns the accumulated wait. The sum grows only if
// the guest waits more than half of the time.
func (s *replicaLag) count(now time.Duration, waiting bool) time.Duration {
	d := min(now-s.updatedAt, 100*time.Millisecond) // a stall of this process must not count against the replica
	s.updatedAt = now
	if !waiting {
		d = -d
	}
	s.waited = max(0, s.waited+d)
	return s.waited
}

// drop starts a backoff during which the replica is not dialed.
func (s *replicaLag) drop(now time.Duration) {
	s.until, s.why, s.released = s.nextBackoff(now), tooSlow, raftstate.ProcessID{}
}

// nextBackoff advances the backoff and returns when to retry the replica.
func (s *replicaLag) nextBackoff(now time.Duration) time.Duration {
	s.backoff = min(max(2*s.backoff, minLagBackoff), maxLagBackoff)
	if now-s.dropped > maxLagBackoff+s.backoff {
		s.backoff = minLagBackoff
	}
	s.waited, s.dropped = 0, now
	return now + s.backoff
}

// draining reports whether the oldest epoch is late only because the link is slow. That case is left to the guest's
// policy for a slow replica.
func (t *peer) draining(s *stream, now, limit time.Duration) bool {
	return now-max(cmp.Or(t.unacked.epochs[0].sentAt, s.lastProgress), s.lastDrained) <= limit
}

// fallBack switches to mirror mode for a while, if the guest's policy asks for it.
func (t *peer) fallBack(now time.Duration) {
	if t.lag.mirrorAfter != 0 && !t.e.memory.off && now >= t.lag.mirrorUntil {
		t.lag.mirrorUntil = t.lag.nextBackoff(now)
	}
}

// applyLagPolicy applies the policy for a slow replica: once the guest has waited too long, it falls back to a mirror or
// drops the replica. It reports whether it aborted a sync and closed the stream.
func (t *peer) applyLagPolicy(s *stream, now time.Duration) bool {
	waiting := t.e.waitsForReplica() || t.health.delaysOutput() || s.sync == nil && t.unacknowledged(now) > lateAckFactor*t.cfg.Silence
	throttled := t.e.memory.copy.throttles() && !t.e.memory.requested(now)
	waited := t.lag.count(now, waiting || throttled)
	if t.lag.mirrorAfter != 0 && waited >= t.lag.mirrorAfter {
		t.fallBack(now)
		t.lag.waited = 0
	}
	if t.lag.limit == 0 || waited < t.lag.limit {
		return false
	}
	if throttled && !waiting { // giving up the memory copy is enough
		t.lag.mirrorUntil = t.lag.nextBackoff(now)
		return false
	}
	why := fmt.Sprintf("the replica can't keep up: the guest has waited for it for %v", waited.Round(time.Second))
	if s.sync != nil {
		// No replica is entitled yet.
		t.lag.drop(now)
		s.fail(errors.New(why))
		t.lose(s)
		return true
	}
	if !t.e.core.Steady() {
		return false
	}
	t.lag.drop(now)
	t.e.step(primaryfsm.Shed{Why: why})
	return false
}

// endBackoff dials the replica again when the backoff has expired.
func (t *peer) endBackoff(now time.Duration) {
	if t.lag.until == 0 || now < t.lag.until {
		return
	}
	t.lag.until = 0
	t.wakeDialer()
}

// Release drops the replica, so that another host can replace it. As always this goes through Raft, and the replica may
// take over until the change is committed.
func (e *Engine) Release() {
	e.mu.Lock()
	defer e.unlock()
	if !e.core.Steady() {
		return
	}
	e.peer.lag.until, e.peer.lag.why = e.cfg.Now()+releaseBackoff, "the replica was released"
	e.peer.lag.released = e.core.Entitled()
	e.step(primaryfsm.Shed{Why: "another host is to have the replica"})
}
