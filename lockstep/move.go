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

// failbackTimeout is the dial timeout when a stream moves back to a better link.
const failbackTimeout = time.Second

// errStuck means that the link works only from the replica to this host.
var errStuck = errors.New("nothing that is sent arrives, although the replica's messages do")

// move describes a stream that is moving to another link. The old stream's end is not reported to the state machine, so
// output keeps waiting for acknowledgements.
type move struct {
	stream uint64        // ID of the old stream
	until  time.Duration // deadline after which the stream counts as lost
	why    string
	old    io.Closer // old connection; kept open during the move, or the replica would think this process died
}

// failBack moves a stream to a better link, but only after the replica has answered there. Leaving the old link first
// would leave no stream if the better one failed just then. It also replaces a stream that has lost its lanes.
func (t *peer) failBack(s *stream, p ipc.Peer) {
	ctx, cancel := context.WithTimeout(t.e.ctx, failbackTimeout)
	defer cancel()
	c, err := t.dialer.Call(ctx, p)
	t.e.mu.Lock()
	defer t.e.unlock()
	t.dialing = false
	switch {
	case err != nil:
		t.e.log.Info("the stream stays on its link", zap.Error(err))
	case t.stream != s || !s.up || t.e.ending || c.Links != t.dialer.Links() || c.Link == s.link && !s.lanes.lost:
		go c.Conn.Close()
	default:
		t.dialer.Keep(c)
		t.move(s, t.cfg.Now(), "")
	}
}

// watchLinks is called once per tick. It has the links probed if there are several, reports state changes, and moves
// the stream off a failing link or back to a better one.
func (t *peer) watchLinks(now time.Duration) {
	if t.e.ending {
		return
	}
	t.dialer.Watch(now)
	if m := t.moving; m != nil && now > m.until {
		t.moveFailed("no other link works in time")
	}
	s := t.stream
	if s != nil && s.up && s.links == t.dialer.Links() {
		t.watchStream(s, now)
	}
	for _, l := range t.dialer.Changes(now) {
		t.e.log.Info("link to the peer", zap.String("address", l.Address), zap.String("state", l.State), zap.String("why", l.Detail))
		t.e.deferred = append(t.e.deferred, func() { t.cfg.Host.LinkChanged(l) }, t.cfg.Host.Changed)
	}
}

// watchStream decides whether a stream stays on its link.
func (t *peer) watchStream(s *stream, now time.Duration) {
	before := s.bytesAcked
	if p, ok := s.delivered(now); !ok || p {
		s.lastDelivered, s.stuckTicks = now, 0
	} else {
		s.stuckTicks++
	}
	if s.bytesAcked != before {
		s.lastProgress = now
	}
	s.updatePacing(now, t.dialer.Peer().Shared, t.e.memory.copy.active())
	if s.lanes.lost && !t.dialing {
		t.startFailback(s)
	}
	if s.links.Len() == 1 {
		s.links.Received(0, s.lastReceived, 0)
		return
	}
	if s.sync != nil {
		return // a sync can't be resumed on another link; it has longer timeouts, and then restarts
	}
	delivered := max(s.lastDelivered, s.links.Awake(now))
	silent, stuck := now-s.lastReceived > t.cfg.Silence*3/4, now-delivered > t.cfg.Silence
	switch {
	case silent && s.links.AliveElsewhere(now, s.lastReceived):
		t.move(s, now, fmt.Sprintf("silent for %v, and the replica responds on another link", now-s.lastReceived))
	case stuck && s.links.AliveElsewhere(now, delivered):
		t.move(s, now, errStuck.Error())
	case s.links.ShouldReturn(now) && t.e.core.Steady() && t.e.memory.copy == nil && len(t.unacked.epochs) == 0 && !t.dialing:
		t.startFailback(s)
	}
}

func (t *peer) startFailback(s *stream) {
	t.dialing = true
	peer := t.dialer.Peer()
	t.e.wg.Go(func() { t.failBack(s, peer) })
}

// move starts moving a stream to another link. why describes the current link's fault, and is empty if the link is
// merely not the preferred one.
func (t *peer) move(s *stream, now time.Duration, why string) {
	if why != "" {
		s.links.Failed(s.link, now, why)
	}
	t.e.log.Info("the stream moves to another link", zap.String("why", why))
	t.moving = &move{stream: s.id, until: now + t.cfg.Silence, why: why, old: s.conn}
	s.why, s.up = "it moves to another link", false
	s.detach()
}

// moveFailed abandons a move and reports the stream as lost.
func (t *peer) moveFailed(why string) {
	m := t.moving
	t.endMove()
	if m.why != "" {
		why = m.why + "; " + why
	}
	t.e.step(primaryfsm.StreamDown{Stream: m.stream, Why: why})
}

// nextLink reports whether a stream has just left its link, so that the next one should be dialed immediately. A failed
// dial ends the move.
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
		go m.old.Close() // sending TLS close_notify can block on a dead link
	}
	t.dialer.Drop()
}

// mayMove reports whether a stream whose connection broke may continue on another link. If the peer has exited, the
// next dial shows that immediately. In a switchover the peer normally closes the stream, and has no time to accept
// connections.
func (t *peer) mayMove(s *stream, err error) bool {
	select {
	case <-s.closed:
		return false // this side closed it
	default:
	}
	return errors.Is(err, errBroken) && s.sync == nil && !t.e.ending && !t.e.core.SwitchoverProposed() && s.links == t.dialer.Links() && s.links.AliveElsewhere(t.cfg.Now(), 0)
}

// blackholed reports whether the replica's messages arrived on the only link while nothing sent to it was delivered. With
// several links, probes detect this.
func (t *peer) blackholed(s *stream, now time.Duration) bool {
	delivered := max(s.lastDelivered, s.links.Awake(now))
	// Elapsed time alone is no evidence: on a busy host the tick is late, and may then find data that was only just
	// sent.
	return s.links.Len() == 1 && !t.e.ending && s.stuckTicks >= 2 && s.lastReceived-delivered > t.cfg.Silence/2
}
