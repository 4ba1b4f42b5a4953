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

// peer represents the host that holds, or will hold, the guest's replica. It maintains a stream to that host,
// synchronizes the replica, and sends it the captured epochs. It passes the replica's messages to the state machine,
// which decides when to close a stream.
//
// e.mu guards its fields, and must be held when calling methods that don't take it.
type peer struct {
	e      *Engine
	cfg    *Config
	nextID func() uint64 // generates stream IDs

	calls   *dialer.Caller // dials the peer and monitors the links to it
	callNow chan struct{}  // capacity 1; signals that a dial may be due
	calling bool           // failBack is dialing the peer
	contact time.Duration  // start of the wait for the peer after a switchover; 0 once it has answered
	reach   reach          // why there is no stream
	slow    slowness       // whether the replica keeps up
	health  pairHealth     // of both hosts and the links
	stream  *stream        // the connection to the replica; nil if none
	moving  *move          // the move to another link in progress; nil if none

	yieldUntil time.Duration // no new stream is opened before this time while GoSolo is pending; 0 if unset

	lanesFrom   time.Duration // no lanes are opened before this time
	laneBackoff time.Duration // backoff after the latest lane failure

	logging  bool            // dirty logging is on
	flight   flight          // captured epochs that the replica has not acknowledged
	incoming incoming        // received frames to forward to the replica
	image    image           // what the replica's process holds
	durable  raftstate.Epoch // latest epoch whose disk writes are durable on the replica
	bases    bases           // the points from which both hosts track disk writes

	progress  progress
	howFilled string // human-readable summary of the last disk sync
}

// image describes the state that a replica's process holds, to decide whether a stream can be resumed.
type image struct {
	processID raftstate.ProcessID // zero if there is nothing to resume
	whole     raftstate.Epoch     // first epoch at which the image was complete
	last      raftstate.Epoch     // latest acknowledged epoch
	sum       checkpoint.Digest
}

// goesOn reports whether a stream to a process can resume after the epoch that it claims to hold. That epoch must match
// the one captured here, and must not precede the first complete one.
func (i *image) goesOn(processID raftstate.ProcessID, last raftstate.Epoch, sum checkpoint.Digest, f *flight) bool {
	switch {
	case i.processID != processID || last < i.whole:
		return false
	case last == i.last:
		return sum == i.sum
	}
	ep := f.find(last) // the replica may hold epochs whose acknowledgement never arrived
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

// begin initializes t when this process becomes the primary. peerImage is the peer's copy of the guest.
func (t *peer) begin(a raftstate.Assignment, holds image, now time.Duration) {
	t.logging = true // may have been enabled while this was a replica; a solo primary turns it off
	t.slow.bear(a.Spec)
	t.image = holds
	if a.Mode == raftstate.Protected {
		t.contact = now
		t.calls.Expect(a.Replica)
	}
}

// setPeer sets the intended replica and its address, and reports whether they changed.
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
	// A stream to another process is useful only while that process may be entitled.
	if s := t.stream; s != nil && s.processID != p.ProcessID && entitled != s.processID {
		s.fail(errors.New("the replica has changed"))
	}
	t.tryCall()
	return true
}

// tryCall wakes connect to check whether a dial is due.
func (t *peer) tryCall() {
	select {
	case t.callNow <- struct{}{}:
	default:
	}
}

// live returns the stream if it is up, or nil.
func (t *peer) live() *stream {
	if t.stream != nil && t.stream.up {
		return t.stream
	}
	return nil
}

// closeStream executes primaryfsm.CloseStream.
func (t *peer) closeStream(id uint64, why string) {
	if s := t.stream; s != nil && s.id == id {
		s.fail(errors.New(why))
	}
}

// leave closes all streams immediately.
func (t *peer) leave() {
	if t.stream != nil {
		t.stream.close()
	}
	t.endMove()
}

// notifyEnd sends the replica the reason why this process is no longer the primary. The caller must not hold e.mu.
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

// stoodStill resets the replica's timeouts after a stall of this process. What the replica sent meanwhile has not been
// read yet, so the silence was not the replica's.
func (t *peer) stoodStill(now time.Duration) {
	if s := t.stream; s != nil {
		s.lastHeard, s.lastAck = now, now
	}
}

// captured adds an epoch to t.unacked. complete is true if the epoch completes the replica's image for the first time.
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

// wrote records a disk write of the current epoch.
func (t *peer) wrote(w *checkpoint.DiskWrite) {
	if t.stream != nil && t.stream.fill != nil {
		t.e.mirror.copied += int(min(t.stream.fill.Mirrored(int(w.Disk), w.Offset, w.Len()), max(int64(len(w.Data)), zeroCost)))
	}
	if (t.stream == nil || !t.stream.up && t.e.core.Entitled().IsZero()) && t.e.mirror.bytes > 4*t.cfg.WriteBytes {
		t.forgetImage() // too many writes to keep for a resume
	}
}

// brings reports whether an unacknowledged epoch may change the page on the replica. Epochs of a sync also carry
// background pages.
func (t *peer) brings(page uint32) bool {
	for _, ep := range t.flight.epochs {
		if ep.brings(page) || ep.Number <= t.image.whole {
			return true
		}
	}
	return false
}

// contactSilences is how long, in multiples of Config.Silence, the peer may take to answer the new primary's first dial
// after a switchover.
const contactSilences = 3

// tick does all time-based checks. It is called once per Engine tick.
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
			// Epochs are large, the guest is not waiting, and restarting the sync would take longer.
			ackLimit *= ipc.SyncSilences
		}
	}
	switch {
	case now-s.lastHeard > limit && !socket.ReceivedWithin(s.conn, limit/2): // unread data does not count as silence
		return fmt.Errorf("the replica has been silent for %v", now-s.lastHeard)
	case t.unacknowledged(now) > ackLimit && !t.drains(s, now, ackLimit):
		return errNoAcks
	}
	return nil
}

// unacknowledged returns how long an acknowledgement has been outstanding without any arriving.
func (t *peer) unacknowledged(now time.Duration) time.Duration {
	if len(t.flight.epochs) == 0 || t.stream == nil {
		return 0
	}
	return now - max(t.flight.epochs[0].captured, t.stream.lastAck)
}

// abandon gives up on an overdue replica. The connection stays open for Config.Silence: a replica that can still reach
// this host would mistake the close for this process's death, and race GoSolo with Promote.
func (t *peer) abandon(s *stream, why error) {
	s.leave()
	s.fail(why)
	t.e.wg.Go(func() {
		throttle.Sleep(t.e.ctx, t.cfg.Silence)
		_ = closeAtOnce(s.conn)
	})
	t.lose(s)
}

// lose reports a failed stream to the state machine immediately, without waiting for the receiver goroutine to exit.
func (t *peer) lose(s *stream) {
	s.up = false
	t.health.link.Lost(t.cfg.Now())
	t.e.step(primaryfsm.StreamDown{Stream: s.id, Why: s.why})
}

// status fills in the fields that describe the peer.
func (t *peer) status(s *ipc.Status) {
	s.EpochDurable, s.Filled = t.durable, t.howFilled
	t.progressStatus(s)
	s.Links = t.calls.States(t.cfg.Now())
}
