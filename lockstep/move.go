package lockstep

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/lockstep/primaryfsm"
)

// backLimit bounds the call with which a stream goes back to a better link.
const backLimit = time.Second

// errStuck says that the replica is heard and hears nothing.
var errStuck = errors.New("nothing that is sent arrives, though the replica is heard")

// move is a stream on its way to another link. The core has not been told that the old one is gone: what waits for
// acknowledgements waits on.
type move struct {
	stream uint64        // the old one
	until  time.Duration // when it counts as lost
	why    string
	old    io.Closer // what is left of it: its end must not pass for this process's before the new one is there
}

// goBack has a stream move to a better link, once the replica has answered there: who had left the other link would have none
// if that one failed just then. It also replaces a stream that has lost its lanes.
func (t *peer) goBack(s *stream, p ipc.Peer) {
	ctx, cancel := context.WithTimeout(t.e.ctx, backLimit)
	defer cancel()
	c, err := t.calls.Call(ctx, p)
	t.e.mu.Lock()
	defer t.e.unlock()
	t.calling = false
	switch {
	case err != nil:
		t.e.log.Info("the stream stays on its link", zap.Error(err))
	case t.stream != s || !s.up || t.e.over || c.Links != t.calls.Links() || c.Link == s.link && !s.lanes.lost:
		go c.Conn.Close()
	default:
		t.calls.Keep(c)
		t.move(s, t.cfg.Now(), "")
	}
}

// watchLinks looks at the links once a pulse: probes run where there are several, news is told, and a stream leaves
// a link that fails, or goes back to a better one.
func (t *peer) watchLinks(now time.Duration) {
	if t.e.over {
		return
	}
	t.calls.Watch(now)
	if m := t.moving; m != nil && now > m.until {
		t.moveFailed("no other link works in time")
	}
	s := t.stream
	if s != nil && s.up && s.links == t.calls.Links() {
		t.watchStream(s, now)
	}
	for _, l := range t.calls.News(now) {
		t.e.log.Info("link to the peer", zap.String("address", l.Address), zap.String("state", l.State), zap.String("why", l.Detail))
		t.e.later = append(t.e.later, func() { t.cfg.Host.LinkChanged(l) }, t.cfg.Host.Changed)
	}
}

// watchStream decides whether a stream stays on its link.
func (t *peer) watchStream(s *stream, now time.Duration) {
	before := s.bytesAcked
	if p, ok := s.delivered(now); !ok || p {
		s.lastDelivered, s.stuckPulses = now, 0
	} else {
		s.stuckPulses++
	}
	if s.bytesAcked != before {
		s.lastProgress = now
	}
	s.makeRoom(now, t.calls.Peer().Shared, t.e.memory.copy.active())
	if s.lanes.lost && !t.calling {
		t.callAgain(s)
	}
	if s.links.Len() == 1 {
		s.links.Heard(0, s.lastHeard, 0)
		return
	}
	if s.fill != nil {
		return // it can't be gone on from: a synchronization bears more, and begins anew
	}
	delivered := max(s.lastDelivered, s.links.Awake(now))
	silent, stuck := now-s.lastHeard > t.cfg.Silence*3/4, now-delivered > t.cfg.Silence
	switch {
	case silent && s.links.Elsewhere(now, s.lastHeard):
		t.move(s, now, fmt.Sprintf("silent for %v, and the replica is heard over another link", now-s.lastHeard))
	case stuck && s.links.Elsewhere(now, delivered):
		t.move(s, now, errStuck.Error())
	case s.links.Back(now) && t.e.core.Steady() && t.e.memory.copy == nil && len(t.flight.epochs) == 0 && !t.calling:
		t.callAgain(s)
	}
}

func (t *peer) callAgain(s *stream) {
	t.calling = true
	peer := t.calls.Peer()
	t.e.wg.Go(func() { t.goBack(s, peer) })
}

// move has a stream go on over another link. why says what is wrong with its own; empty: it is only the second choice.
func (t *peer) move(s *stream, now time.Duration, why string) {
	if why != "" {
		s.links.Failed(s.link, now, why)
	}
	t.e.log.Info("the stream moves to another link", zap.String("why", why))
	t.moving = &move{stream: s.id, until: now + t.cfg.Silence, why: why, old: s.conn}
	s.why, s.up = "it moves to another link", false
	s.leave()
}

// moveFailed gives a move up: the stream is lost.
func (t *peer) moveFailed(why string) {
	m := t.moving
	t.endMove()
	if m.why != "" {
		why = m.why + "; " + why
	}
	t.e.step(primaryfsm.StreamDown{Stream: m.stream, Why: why})
}

// nextLink reports that a stream has just left its link, and that the next one is to be called at once. A call that has
// failed ends that.
func (t *peer) nextLink(up bool, err error) bool {
	t.e.mu.Lock()
	defer t.e.unlock()
	if t.moving != nil && !up {
		t.moveFailed(err.Error())
	}
	return t.moving != nil
}

func (t *peer) endMove() {
	if m := t.moving; m != nil {
		t.moving = nil
		go m.old.Close() // TLS may want to say goodbye on a link that takes nothing
	}
	t.calls.Drop()
}

// mayMove reports whether a stream whose connection broke may go on elsewhere. Where it was the peer that ended, the next
// call says so at once. The peer of a switchover ends it as a rule, and has no time for calls then.
func (t *peer) mayMove(s *stream, err error) bool {
	select {
	case <-s.closed:
		return false // this side did not want it any more
	default:
	}
	return errors.Is(err, errBroken) && s.fill == nil && !t.e.over && !t.e.core.HandsOver() && s.links == t.calls.Links() && s.links.Elsewhere(t.cfg.Now(), 0)
}

// vanishes reports that the replica was heard on its only link while nothing that was sent arrived. Where there are several links, probes tell of it.
func (t *peer) vanishes(s *stream, now time.Duration) bool {
	delivered := max(s.lastDelivered, s.links.Awake(now))
	// Time alone is no evidence: on a busy host the pulse is late, and may then find data that was sent a moment ago.
	return s.links.Len() == 1 && !t.e.over && s.stuckPulses >= 2 && s.lastHeard-delivered > t.cfg.Silence/2
}
