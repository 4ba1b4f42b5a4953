package lockstep

import (
	"errors"
	"fmt"
	"time"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/socket"
	"github.com/pollux-ha/pollux/internal/throttle"
	"github.com/pollux-ha/pollux/lockstep/dialer"
	"github.com/pollux-ha/pollux/lockstep/primaryfsm"
)

// peer is the other side: the host that holds the guest's copy, or is to hold it. It keeps a stream to that host, fills the copy, and sends it
// the epochs that the Engine has captured. It tells the core what the replica says, and the core says when a stream is to end.
//
// The Engine's mutex guards its fields, and is held in methods that don't take it.
type peer struct {
	e      *Engine
	cfg    *Config
	nextID func() uint64 // for streams

	calls   *dialer.Caller // calls the peer, and watches the links to it
	callNow chan struct{}  // capacity 1: it may be time to call the peer
	calling bool           // the peer is being called over a better link than the stream's
	contact time.Duration  // since when the peer of a switchover is waited for; 0: it has been heard
	reach   reach          // why there is no stream
	slow    slowness       // whether the replica keeps up
	health  pairHealth     // of both hosts and the links
	stream  *stream        // the connection to the replica; nil: there is none
	moving  *move          // a stream on its way from one link to another; nil: there is none

	yieldUntil time.Duration // no new stream is opened earlier while GoSolo is pending; 0: one may be

	lanesFrom   time.Duration // no lanes are opened earlier
	laneBackoff time.Duration // after their latest failure

	logging  bool            // the machine records written pages
	flight   flight          // captured epochs that the replica has not acknowledged
	incoming incoming        // frames for the guest that the replica has to know of
	image    image           // what the replica's process holds
	durable  raftstate.Epoch // the newest epoch whose disk writes survive a power cut at the replica
	bases    bases           // the points since which both hosts record what is written to the disks

	progress  progress
	howFilled string // how the replica's disks were filled last, for people
}

// image is what a replica's process holds, as far as resuming goes.
type image struct {
	processID raftstate.ProcessID // nobody: nothing to resume
	whole     raftstate.Epoch     // first epoch with which it was complete
	last      raftstate.Epoch     // newest acknowledged
	sum       checkpoint.Digest
}

// goesOn reports whether a stream to a process can go on after the epoch that it says it holds: it is the very epoch that was captured here, and not
// older than the first whole one.
func (i *image) goesOn(processID raftstate.ProcessID, last raftstate.Epoch, sum checkpoint.Digest, f *flight) bool {
	switch {
	case i.processID != processID || last < i.whole:
		return false
	case last == i.last:
		return sum == i.sum
	}
	ep := f.find(last) // it holds more than it could acknowledge
	return ep != nil && ep.digest == sum && sum != checkpoint.Digest{}
}

func newPeer(e *Engine) peer {
	return peer{
		e: e, cfg: &e.cfg, nextID: randomID, callNow: make(chan struct{}, 1), bases: bases{answer: make(chan checkpoint.BaseID, 1)},
		calls: dialer.New(e.ctx, dialer.Config{
			Self: e.cfg.Self, Dial: e.cfg.Dial, Ready: e.cfg.Ready, Heartbeat: e.cfg.Heartbeat, Silence: e.cfg.Silence, Now: e.cfg.Now, Lock: &e.mu,
		}),
	}
}

// begin begins this process's time as the primary. holds is what the peer has of the guest.
func (t *peer) begin(a raftstate.Assignment, holds image, now time.Duration) {
	t.logging = true // a former replica may have begun to: a lone primary stops it
	t.slow.bear(a.Spec)
	t.image = holds
	if a.Mode == raftstate.Protected {
		t.contact = now
		t.calls.Expect(a.Replica)
	}
}

// setPeer says where the would-be replica listens, and reports whether that is news.
func (t *peer) setPeer(p ipc.Peer) bool {
	if !t.calls.SetPeer(p) {
		return false
	}
	t.slow.meet(p.ProcessID.Host)
	t.reach.meet(p.ProcessID)
	entitled := t.e.core.Entitled()
	if t.stream == nil && t.image.processID != p.ProcessID && entitled != t.image.processID {
		t.forgetImage()
	}
	// A stream to somebody else is of use only while that one may be entitled.
	if s := t.stream; s != nil && s.processID != p.ProcessID && entitled != s.processID {
		s.fail(errors.New("the replica has changed"))
	}
	t.tryCall()
	return true
}

// tryCall says that it may be time to call the peer.
func (t *peer) tryCall() {
	select {
	case t.callNow <- struct{}{}:
	default:
	}
}

// live is the stream that epochs travel on; nil: there is none.
func (t *peer) live() *stream {
	if t.stream != nil && t.stream.up {
		return t.stream
	}
	return nil
}

// closeStream ends a stream that the core does not want any more.
func (t *peer) closeStream(id uint64, why string) {
	if s := t.stream; s != nil && s.id == id {
		s.fail(errors.New(why))
	}
}

// leave ends all streams at once.
func (t *peer) leave() {
	if t.stream != nil {
		t.stream.close()
	}
	t.endMove()
}

// part tells the replica why this process is not the primary any more. The mutex is not held.
func (t *peer) part(a primaryfsm.End) {
	t.e.mu.Lock()
	s := t.stream
	t.e.mu.Unlock()
	switch {
	case s == nil:
	case a.Outcome == primaryfsm.Lost:
		t.farewell(s, &checkpoint.HigherTerm{Term: a.Assignment.Term})
	case a.Outcome == primaryfsm.Exchanged || a.Outcome == primaryfsm.Stopped:
		t.farewell(s, &checkpoint.Goodbye{Reason: a.Outcome.String()})
	default:
		s.close()
	}
}

// stoodStill says that this process did not run until now. What the replica said meanwhile has not been read yet, so it was not the replica that was
// silent.
func (t *peer) stoodStill(now time.Duration) {
	if s := t.stream; s != nil {
		s.lastHeard, s.lastAck = now, now
	}
}

// captured takes an epoch. whole: with it the replica has been sent a whole image for the first time.
func (t *peer) captured(s *stream, ep *epoch, whole bool) {
	t.flight.add(ep)
	if s.fill == nil {
		return
	}
	s.fill.Poke()
	if whole {
		t.image = image{processID: s.processID, whole: ep.Number}
		t.filled(s.fill)
		s.fill.End()
		s.fill = nil
	}
}

// wrote takes a disk write of the running epoch.
func (t *peer) wrote(w *checkpoint.DiskWrite) {
	if t.stream != nil && t.stream.fill != nil {
		t.e.mirror.copied += int(min(t.stream.fill.Mirrored(int(w.Disk), w.Offset, w.Len()), max(int64(len(w.Data)), zeroCost)))
	}
	if (t.stream == nil || !t.stream.up && t.e.core.Entitled().IsZero()) && t.e.mirror.bytes > 4*t.cfg.WriteBytes {
		t.forgetImage() // nobody comes back for all this
	}
}

// brings reports whether an epoch that the replica has yet to acknowledge may bring a page. Those that fill it bring pages in the background too.
func (t *peer) brings(page uint32) bool {
	for _, ep := range t.flight.epochs {
		if ep.brings(page) || ep.Number <= t.image.whole {
			return true
		}
	}
	return false
}

// contactSilences is how many times the silence limit the peer of a switchover may take to answer its
// new primary's first call.
const contactSilences = 3

// tick looks at everything that depends on time, once a pulse.
func (t *peer) tick(now time.Duration) {
	t.watchLinks(now)
	t.checkHealth(now)
	t.endRest(now)
	if t.yieldUntil != 0 && now >= t.yieldUntil {
		t.yieldUntil = 0
		t.tryCall()
	}
	if t.contact != 0 && now-t.contact > contactSilences*t.cfg.Silence {
		t.contact = 0
		t.e.step(primaryfsm.StreamDown{Why: "the peer could not be reached"})
	}
	s := t.live()
	if s == nil {
		return
	}
	if err := t.overdue(s, now); err != nil {
		if errors.Is(err, errNoAcks) {
			t.fallBack(now)
		}
		t.abandon(s, err)
		return
	}
	if t.bearSlowness(s, now) {
		return
	}
	if t.trackProgress(s, now); s.fill != nil {
		s.fill.Poke()
	}
	t.e.repairs.hurry(s, now)
	if now-s.lastSent >= t.cfg.Heartbeat/2 {
		s.beat = true
		s.poke()
	}
}

var errNoAcks = errors.New("the replica is alive, but acknowledges nothing")

// overdue returns why the replica counts as lost, or nil.
func (t *peer) overdue(s *stream, now time.Duration) error {
	limit, ackLimit := t.cfg.Silence, t.cfg.AckLimit
	if s.fill != nil {
		limit *= ipc.SyncSilences // no output waits for it
		if !t.e.waits() {
			// Epochs are large, nobody waits, and a synchronization that begins anew is the slower one.
			ackLimit *= ipc.SyncSilences
		}
	}
	switch {
	case now-s.lastHeard > limit && !socket.ReceivedWithin(s.conn, limit/2): // what this process has not read yet is no silence
		return fmt.Errorf("the replica has been silent for %v", now-s.lastHeard)
	case t.unacknowledged(now) > ackLimit && !t.drains(s, now, ackLimit):
		return errNoAcks
	}
	return nil
}

// unacknowledged is how long the replica has owed an acknowledgement without giving any.
func (t *peer) unacknowledged(now time.Duration) time.Duration {
	if len(t.flight.epochs) == 0 || t.stream == nil {
		return 0
	}
	return now - max(t.flight.epochs[0].captured, t.stream.lastAck)
}

// abandon gives up on an overdue replica. The connection stays open for a silence limit: a replica that still hears this host would take
// its end for this process's, and race GoSolo with Promote.
func (t *peer) abandon(s *stream, why error) {
	s.leave()
	s.fail(why)
	t.e.wg.Go(func() {
		throttle.Sleep(t.e.ctx, t.cfg.Silence)
		_ = closeAtOnce(s.conn)
	})
	t.lose(s)
}

// lose tells the core of a stream that has failed, at once: the goroutine that reads from it follows.
func (t *peer) lose(s *stream) {
	s.up = false
	t.health.link.Lost(t.cfg.Now())
	t.e.step(primaryfsm.StreamDown{Stream: s.id, Why: s.why})
}

// status fills in what is known of the other side.
func (t *peer) status(s *ipc.Status) {
	s.EpochDurable, s.Filled = t.durable, t.howFilled
	t.progressStatus(s)
	s.Links = t.calls.States(t.cfg.Now())
}
