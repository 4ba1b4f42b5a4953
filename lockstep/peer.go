package lockstep

import (
	"cmp"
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

	dialer        *dialer.Dialer // dials the peer and monitors the links to it
	dialNow       chan struct{}  // capacity 1; signals that a dial may be due
	dialing       bool           // failBack is dialing the peer
	awaitingSince time.Duration  // start of the wait for the peer after a switchover; 0 once it has answered
	reachability  reachability   // why there is no stream
	lag           replicaLag     // whether the replica keeps up
	health        pairHealth     // of both hosts and the links
	stream        *stream        // the connection to the replica; nil if none
	moving        *move          // the move to another link in progress; nil if none

	yieldUntil time.Duration // no new stream is opened before this time while GoSolo is pending; 0 if unset

	lanesFrom   time.Duration // no lanes are opened before this time
	laneBackoff time.Duration // backoff after the latest lane failure

	logging  bool           // dirty logging is on
	unacked  inFlight       // captured epochs that the replica has not acknowledged
	incoming incomingFrames // received frames to forward to the replica
	image    image          // what the replica's process holds
	// keptFor is the replica whose disks need a resync, but which keeps the pages of the memory copy; zero if none.
	keptFor raftstate.ProcessID
	durable raftstate.Epoch // latest epoch whose disk writes are durable on the replica
	bases   bases           // the points from which both hosts track disk writes

	progress   progress
	syncMethod string // human-readable summary of the last disk sync
}

// image describes the state that a replica's process holds, to decide whether a stream can be resumed.
type image struct {
	processID     raftstate.ProcessID // zero if there is nothing to resume
	firstComplete raftstate.Epoch     // first epoch at which the image was complete
	last          raftstate.Epoch     // latest acknowledged epoch
	digest        checkpoint.Digest
}

// canResume reports whether a stream to a process can resume after the epoch that it claims to hold. That epoch must match
// the one captured here, and must not precede the first complete one.
func (i *image) canResume(processID raftstate.ProcessID, last raftstate.Epoch, digest checkpoint.Digest, f *inFlight) bool {
	switch {
	case i.processID != processID || last < i.firstComplete:
		return false
	case last == i.last:
		return digest == i.digest
	}
	ep := f.find(last) // the replica may hold epochs whose acknowledgement never arrived
	return ep != nil && ep.digest == digest && digest != checkpoint.Digest{}
}

func newPeer(e *Engine) peer {
	return peer{
		e: e, cfg: &e.cfg, nextID: randomID, dialNow: make(chan struct{}, 1), bases: bases{confirmed: make(chan checkpoint.BaseID, 1)},
		dialer: dialer.New(e.ctx, dialer.Config{
			Self: e.cfg.Self, Dial: e.cfg.Dial, Ready: e.cfg.SpareConn, Heartbeat: e.cfg.Heartbeat, Silence: e.cfg.Silence, Now: e.cfg.Now, Lock: &e.mu,
		}),
	}
}

// begin initializes t when this process becomes the primary. peerImage is the peer's copy of the guest.
func (t *peer) begin(a raftstate.Assignment, peerImage image, now time.Duration) {
	t.logging = true // may have been enabled while this was a replica; a solo primary turns it off
	t.lag.configure(a.Spec)
	t.image = peerImage
	if a.Mode == raftstate.Protected {
		t.awaitingSince = now
		t.dialer.Expect(a.Replica)
	}
	if a.Mirrored {
		t.awaitingSince += handshakeTimeout // unlike at a switchover, there is no connection yet
	}
}

// setPeer sets the intended replica and its address, and reports whether they changed.
func (t *peer) setPeer(p ipc.Peer) bool {
	if !t.dialer.SetPeer(p) {
		return false
	}
	t.lag.setHost(p.ProcessID.Host)
	t.lag.setProcess(p.ProcessID)
	t.reachability.setPeer(p.ProcessID)
	entitled := t.e.core.Entitled()
	if t.stream == nil && (t.image.processID != p.ProcessID && entitled != t.image.processID || !t.keptFor.IsZero() && t.keptFor != p.ProcessID) {
		t.forgetImage()
	}
	// A stream to another process is useful only while that process may be entitled.
	if s := t.stream; s != nil && s.processID != p.ProcessID && entitled != s.processID {
		s.fail(errors.New("the replica has changed"))
	}
	t.wakeDialer()
	return true
}

// wakeDialer wakes connect to check whether a dial is due.
func (t *peer) wakeDialer() {
	select {
	case t.dialNow <- struct{}{}:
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

// disconnect closes all streams immediately.
func (t *peer) disconnect() {
	if t.stream != nil {
		t.stream.close()
	}
	t.endMove()
}

// notifyEnd sends the replica the reason why this process is no longer the primary. The caller must not hold e.mu.
func (t *peer) notifyEnd(a primaryfsm.End) {
	t.e.mu.Lock()
	s := t.stream
	t.e.mu.Unlock()
	switch {
	case s == nil:
	case a.Outcome == primaryfsm.Lost:
		t.sendAndClose(s, &checkpoint.HigherTerm{Term: a.Assignment.Term})
	case a.Outcome == primaryfsm.Exchanged || a.Outcome == primaryfsm.Stopped:
		t.sendAndClose(s, &checkpoint.Goodbye{Reason: a.Outcome.String()})
	default:
		s.close()
	}
}

// resetTimeouts resets the replica's timeouts after a stall of this process. What the replica sent meanwhile has not been
// read yet, so the silence was not the replica's.
func (t *peer) resetTimeouts(now time.Duration) {
	if s := t.stream; s != nil {
		s.lastReceived, s.lastAck = now, now
	}
}

// captured adds an epoch to t.unacked. complete is true if the epoch completes the replica's image for the first time.
func (t *peer) captured(s *stream, ep *epoch, complete bool) {
	t.unacked.add(ep)
	if s.sync == nil {
		return
	}
	s.sync.Notify()
	if complete {
		t.image, t.keptFor = image{processID: s.processID, firstComplete: ep.Number}, raftstate.ProcessID{}
		t.syncDone(s.sync)
		s.sync.End()
		s.sync = nil
	}
}

// wrote records a disk write of the current epoch.
func (t *peer) wrote(w *checkpoint.DiskWrite) {
	if t.stream != nil && t.stream.sync != nil {
		t.e.diskWrites.copied += int(min(t.stream.sync.Mirrored(int(w.Disk), w.Offset, w.Len()), max(int64(len(w.Data)), zeroCost)))
	}
	if (t.stream == nil || !t.stream.up && t.e.core.Entitled().IsZero()) && t.e.diskWrites.bytes > 4*t.cfg.WriteBytes {
		t.forgetDisks(cmp.Or(t.keptFor, t.image.processID)) // too many writes to keep for a resume
	}
}

// mayChange reports whether an unacknowledged epoch may change the page on the replica. Epochs of a sync also carry
// background pages.
func (t *peer) mayChange(page uint32) bool {
	for _, ep := range t.unacked.epochs {
		if ep.mayChange(page) || ep.Number <= t.image.firstComplete {
			return true
		}
	}
	return false
}

// firstContactFactor is how long, in multiples of Config.Silence, the peer may take to answer the new primary's first dial
// after a switchover.
const firstContactFactor = 3

// tick does all time-based checks. It is called once per Engine tick.
func (t *peer) tick(now time.Duration) {
	t.watchLinks(now)
	t.checkHealth(now)
	t.endBackoff(now)
	if t.yieldUntil != 0 && now >= t.yieldUntil {
		t.yieldUntil = 0
		t.wakeDialer()
	}
	if t.awaitingSince != 0 && now-t.awaitingSince > firstContactFactor*t.cfg.Silence {
		t.awaitingSince = 0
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
	if t.applyLagPolicy(s, now) {
		return
	}
	if t.trackProgress(s, now); s.sync != nil {
		s.sync.Notify()
	}
	t.e.repairs.expireReads(s, now)
	if now-s.lastSent >= t.cfg.Heartbeat/2 {
		s.heartbeatDue = true
		s.wakeSender()
	}
}

var errNoAcks = errors.New("the replica is alive, but acknowledges nothing")

// overdue returns why the replica counts as lost, or nil.
func (t *peer) overdue(s *stream, now time.Duration) error {
	timeout, ackTimeout := t.cfg.Silence, t.cfg.AckTimeout
	if s.sync != nil {
		timeout *= ipc.SyncSilenceFactor // no output waits for it
		if !t.e.waitsForReplica() {
			// Epochs are large, the guest is not waiting, and restarting the sync would take longer.
			ackTimeout *= ipc.SyncSilenceFactor
		}
	}
	switch {
	case now-s.lastReceived > timeout && !socket.ReceivedWithin(s.conn, timeout/2): // unread data does not count as silence
		return fmt.Errorf("the replica has been silent for %v", now-s.lastReceived)
	case t.unacknowledged(now) > ackTimeout && !t.draining(s, now, ackTimeout):
		return errNoAcks
	}
	return nil
}

// unacknowledged returns how long an acknowledgement has been outstanding without any arriving.
func (t *peer) unacknowledged(now time.Duration) time.Duration {
	if len(t.unacked.epochs) == 0 || t.stream == nil {
		return 0
	}
	return now - max(t.unacked.epochs[0].captured, t.stream.lastAck)
}

// abandon gives up on an overdue replica. The connection stays open for Config.Silence: a replica that can still reach
// this host would mistake the close for this process's death, and race GoSolo with Promote.
func (t *peer) abandon(s *stream, why error) {
	s.detach()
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
	s.EpochDurable, s.Filled = t.durable, t.syncMethod
	t.progressStatus(s)
	s.Links = t.dialer.States(t.cfg.Now())
}
