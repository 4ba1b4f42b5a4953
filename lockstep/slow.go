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
	// lateSilences is how long, in multiples of Config.Silence, an epoch may be unacknowledged before the replica
	// counts as slow.
	lateSilences = 2
	// A dropped replica is retried after minLagBackoff. The backoff doubles each time, up to maxLagBackoff, and is
	// reset once the replica has kept up for maxLagBackoff.
	restMin = 30 * time.Second
	restMax = 30 * time.Minute
	// releaseRest is how long a replica that an operator has released is not dialed. By then another host has replaced
	// it, or it is dialed again.
	releaseRest = 10 * time.Second
)

const tooSlow = "the replica could not keep up"

// slowness tracks a replica that can't keep up.
type slowness struct {
	limit   time.Duration // value of waited at which the replica is dropped for a while; 0 for never
	waited  time.Duration // time that the guest has waited for the replica, minus time that it has not
	looked  time.Duration // when waited was last updated
	rest    time.Duration // current backoff
	until   time.Duration // end of the backoff; 0 if there is none
	dropped time.Duration // when the last backoff began
	why     string        // reason for the backoff
	host    string        // host of the last replica

	mirrorAfter time.Duration // the alternative to limit: the guest falls back to a mirror
	mirrorUntil time.Duration // end of that fallback
}

// meet ends the backoff if the replica moves to another host, which has not been slow.
func (s *slowness) meet(host string) {
	if host != "" && host != s.host {
		s.host, s.until, s.mirrorUntil = host, 0, 0
	}
}

// bear applies the guest's configured policy for a slow replica.
func (s *slowness) bear(spec raftstate.Spec) {
	s.limit = time.Duration(spec.DropReplicaMS) * time.Millisecond
	if s.mirrorAfter = time.Duration(spec.MirrorAfterMS) * time.Millisecond; s.mirrorAfter == 0 && s.limit == 0 {
		s.mirrorUntil = 0
	}
}

// resting returns the reason why dialing a replica is paused, or "" if it is not.
func (s *slowness) resting(now time.Duration) string {
	if now >= s.until {
		return ""
	}
	return s.why
}

// count records whether the guest is waiting for the replica, and returns the accumulated wait. The sum grows only if
// the guest waits more than half of the time.
func (s *slowness) count(now time.Duration, waits bool) time.Duration {
	d := min(now-s.looked, 100*time.Millisecond) // a stall of this process must not count against the replica
	s.looked = now
	if !waits {
		d = -d
	}
	s.waited = max(0, s.waited+d)
	return s.waited
}

// drop starts a backoff during which the replica is not dialed.
func (s *slowness) drop(now time.Duration) { s.until, s.why = s.backOff(now), tooSlow }

// backOff advances the backoff and returns when to retry the replica.
func (s *slowness) backOff(now time.Duration) time.Duration {
	s.rest = min(max(2*s.rest, restMin), restMax)
	if now-s.dropped > restMax+s.rest {
		s.rest = restMin
	}
	s.waited, s.dropped = 0, now
	return now + s.rest
}

// drains reports whether the oldest epoch is late only because the link is slow. That case is left to the guest's
// policy for a slow replica.
func (t *peer) drains(s *stream, now, limit time.Duration) bool {
	return now-max(cmp.Or(t.flight.epochs[0].sentAt, s.lastProgress), s.lastDrained) <= limit
}

// fallBack switches to mirror mode for a while, if the guest's policy asks for it.
func (t *peer) fallBack(now time.Duration) {
	if t.slow.mirrorAfter != 0 && !t.e.memory.off && now >= t.slow.mirrorUntil {
		t.slow.mirrorUntil = t.slow.backOff(now)
	}
}

// bearSlowness applies the policy for a slow replica: once the guest has waited too long, it falls back to a mirror or
// drops the replica. It reports whether it aborted a sync and closed the stream.
func (t *peer) bearSlowness(s *stream, now time.Duration) bool {
	waits := t.e.waits() || t.health.delaysOutput() || s.fill == nil && t.unacknowledged(now) > lateSilences*t.cfg.Silence
	throttled := t.e.memory.copy.throttles() && !t.e.memory.requested(now)
	waited := t.slow.count(now, waits || throttled)
	if t.slow.mirrorAfter != 0 && waited >= t.slow.mirrorAfter {
		t.fallBack(now)
		t.slow.waited = 0
	}
	if t.slow.limit == 0 || waited < t.slow.limit {
		return false
	}
	if throttled && !waits { // giving up the memory copy is enough
		t.slow.mirrorUntil = t.slow.backOff(now)
		return false
	}
	why := fmt.Sprintf("the replica can't keep up: the guest has waited for it for %v", waited.Round(time.Second))
	if s.fill != nil {
		// No replica is entitled yet.
		t.slow.drop(now)
		s.fail(errors.New(why))
		t.lose(s)
		return true
	}
	if !t.e.core.Steady() {
		return false
	}
	t.slow.drop(now)
	t.e.step(primaryfsm.Shed{Why: why})
	return false
}

// endRest dials the replica again when the backoff has expired.
func (t *peer) endRest(now time.Duration) {
	if t.slow.until == 0 || now < t.slow.until {
		return
	}
	t.slow.until = 0
	t.tryCall()
}

// Release drops the replica, so that another host can replace it. As always this goes through Raft, and the replica may
// take over until the change is committed.
func (e *Engine) Release() {
	e.mu.Lock()
	defer e.unlock()
	if !e.core.Steady() {
		return
	}
	e.peer.slow.until, e.peer.slow.why = e.cfg.Now()+releaseRest, "the replica was released"
	e.step(primaryfsm.Shed{Why: "another host is to have the replica"})
}
