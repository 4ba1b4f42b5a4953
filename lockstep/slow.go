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
	// lateSilences is how many silence limits an epoch may wait for its acknowledgement until the replica counts as slow.
	lateSilences = 2
	// A replica that was dropped is tried again after restMin, and after twice as long each further time, up to restMax.
	// One that has kept up for restMax begins anew.
	restMin = 30 * time.Second
	restMax = 30 * time.Minute
	// releaseRest is how long a replica is left alone that an operator has released: by then another host has its place, or it is
	// called again.
	releaseRest = 10 * time.Second
)

const tooSlow = "the replica could not keep up"

// slowness is what is known of a replica that can't keep up.
type slowness struct {
	limit   time.Duration // that the guest bears it, until it goes on without one for a while; 0: for ever
	waited  time.Duration // that the guest has waited for it, less what it has not
	looked  time.Duration // when that was last counted
	rest    time.Duration // how long it is left alone
	until   time.Duration // and until when; 0: it is not
	dropped time.Duration // when it last was
	why     string        // it is left alone
	host    string        // of the last replica

	mirrorAfter time.Duration // the alternative to limit: the guest falls back to a mirror
	mirrorUntil time.Duration // when that ends
}

// meet ends the rest where the replica is another host's from now on: that one has not been slow.
func (s *slowness) meet(host string) {
	if host != "" && host != s.host {
		s.host, s.until, s.mirrorUntil = host, 0, 0
	}
}

// bear takes over what the guest's operator has said of a slow replica last.
func (s *slowness) bear(spec raftstate.Spec) {
	s.limit = time.Duration(spec.DropReplicaMS) * time.Millisecond
	if s.mirrorAfter = time.Duration(spec.MirrorAfterMS) * time.Millisecond; s.mirrorAfter == 0 && s.limit == 0 {
		s.mirrorUntil = 0
	}
}

// resting says why no replica is called for now; empty: one may be.
func (s *slowness) resting(now time.Duration) string {
	if now >= s.until {
		return ""
	}
	return s.why
}

// count notes whether the guest waits for the replica, and returns for how long it has in all: more than half of the
// time, or the sum falls again.
func (s *slowness) count(now time.Duration, waits bool) time.Duration {
	d := min(now-s.looked, 100*time.Millisecond) // a standstill of this process says nothing of the replica
	s.looked = now
	if !waits {
		d = -d
	}
	s.waited = max(0, s.waited+d)
	return s.waited
}

// drop leaves the replica alone for a while.
func (s *slowness) drop(now time.Duration) { s.until, s.why = s.backOff(now), tooSlow }

// backOff returns when a slow replica is tried again.
func (s *slowness) backOff(now time.Duration) time.Duration {
	s.rest = min(max(2*s.rest, restMin), restMax)
	if now-s.dropped > restMax+s.rest {
		s.rest = restMin
	}
	s.waited, s.dropped = 0, now
	return now + s.rest
}

// drains reports that the oldest epoch is late only because the link is slow. That is for the guest's policy on a slow replica to decide.
func (t *peer) drains(s *stream, now, limit time.Duration) bool {
	return now-max(cmp.Or(t.flight.epochs[0].sentAt, s.lastProgress), s.lastDrained) <= limit
}

// fallBack makes the replica a mirror for a while, if the guest's policy says so.
func (t *peer) fallBack(now time.Duration) {
	if t.slow.mirrorAfter != 0 && !t.e.memory.off && now >= t.slow.mirrorUntil {
		t.slow.mirrorUntil = t.slow.backOff(now)
	}
}

// bearSlowness has the guest go on without a replica that it has waited for long enough, and reports that it does.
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
		// Nobody is entitled yet.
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

// endRest calls the replica again when its time has come.
func (t *peer) endRest(now time.Duration) {
	if t.slow.until == 0 || now < t.slow.until {
		return
	}
	t.slow.until = 0
	t.tryCall()
}

// Release has the guest go on without its replica, over Raft as ever: another host is to have its place. Until that has committed the
// replica may take the guest over.
func (e *Engine) Release() {
	e.mu.Lock()
	defer e.unlock()
	if !e.core.Steady() {
		return
	}
	e.peer.slow.until, e.peer.slow.why = e.cfg.Now()+releaseRest, "the replica was released"
	e.step(primaryfsm.Shed{Why: "another host is to have the replica"})
}
