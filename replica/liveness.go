package replica

import (
	"time"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/fencing/degradation"
	"github.com/pollux-ha/pollux/internal/socket"
)

const (
	// healthReportInterval is the interval of health reports while the replica receives no probes, for example because
	// it cannot read them.
	healthReportInterval = 500 * time.Millisecond
	// blockedAfter is how long a replica may leave its stream unread before it counts as impaired.
	blockedAfter = time.Second
	// cleanSegments is the number of in-order segments after which a link no longer counts as lossy. An occasional drop
	// on a busy link then rarely delays a failover.
	cleanSegments = 256
)

// Monitor reports the health of this host.
type Monitor interface {
	// Report does not block. If testDisk is set, it also starts a test write, whose result appears in later reports.
	Report(testDisk bool) degradation.Report
	// Impaired is degradation.Host.Impaired.
	Impaired() bool
}

// beginWait and endWait bracket every wait that is not for this host's own work. Only time spent in such waits counts
// as silence of the primary.
func (x *session) beginWait() {
	if x.waits.Add(1) == 1 {
		x.resumed.Store(true)
	}
}

func (x *session) endWait() { x.waits.Add(-1) }

// peerWriter counts writes as waits: a dead primary reads nothing.
type peerWriter struct{ x *session }

func (w peerWriter) Write(p []byte) (int, error) {
	w.x.beginWait()
	defer w.x.endWait()
	return w.x.conn.Write(p)
}

// Busy reports whether the replica is processing what it has read rather than waiting for the primary.
func (s *Side) Busy() bool {
	x := s.current.Load()
	return x != nil && x.waits.Load() == 0
}

// discountLocalDelay prevents time in which this host did not read the stream from counting as silence. It runs before each
// check of the silence detector.
func (s *Side) discountLocalDelay(now time.Duration) {
	x := s.current.Load()
	if x == nil {
		return
	}
	resumed, silentFor := x.resumed.Swap(false), now-s.LastActivity()
	if silentFor < s.cfg.Silence/2 {
		return
	}
	if age, known := socket.SinceReceived(x.conn); known && x.lanes[0].Load() != nil {
		s.silence.Reset(now - age) // heartbeats stay unread during a wait for a lane
		if !resumed && silentFor > s.cfg.Silence && s.silence.Remaining(now) == 0 {
			resumed = x.abandonLane()
		}
	}
	if resumed || x.waits.Load() == 0 || socket.ReceivedWithin(x.conn, s.cfg.Silence/4) {
		s.silence.Reset(now)
		if silentFor > blockedAfter {
			s.noteOutage(now)
		}
	}
}

// packetLoss uses TCP counters to detect whether a stream is losing packets. A gap alone is not a usable signal: while
// TCP waits for its retransmission timeout, nothing arrives at all.
type packetLoss struct {
	outOfOrder uint32 // out-of-order count at the last sample
	at         uint32 // count of received segments when outOfOrder last grew
	recent     bool
}

func (l *packetLoss) sample(received, outOfOrder uint32) {
	if outOfOrder != l.outOfOrder {
		l.outOfOrder, l.at, l.recent = outOfOrder, received, true
	}
	l.recent = l.recent && received-l.at < cleanSegments
}

// losingPackets reports whether the stream has recently lost packets. Silence on a lossy link is no evidence against
// the primary, and this host may be causing the loss. Only watch may call it.
func (s *Side) losingPackets() bool {
	x := s.current.Load()
	if x == nil {
		return false
	}
	if received, outOfOrder, ok := socket.Segments(x.conn); ok {
		x.loss.sample(received, outOfOrder)
	}
	return x.loss.recent
}

// noteOutage records that the stream was interrupted although the primary was alive.
func (s *Side) noteOutage(now time.Duration) {
	s.unreliableUntil.Store(int64(now + degradation.RecentFor))
}

// impaired reports whether this host or its link is a more likely cause of a lost stream than the primary.
func (s *Side) impaired() bool {
	return s.cfg.Monitor != nil && (s.cfg.Monitor.Impaired() || s.cfg.Clock() < time.Duration(s.unreliableUntil.Load()))
}

// report replies to a health probe. An empty probe produces an unsolicited report, which echoes no sequence number.
func (x *session) report(probe checkpoint.Health) error {
	if x.s.cfg.Monitor == nil {
		return nil
	}
	x.reported.Store(int64(x.s.cfg.Clock()))
	return x.write(&checkpoint.Health{Sequence: probe.Sequence, Report: checkpoint.HealthReport(x.s.cfg.Monitor.Report(probe.TestDisk))})
}

// reportDue reports whether an unsolicited health report is due. It returns false until a probe has shown that the
// primary supports reports.
func (x *session) reportDue() bool {
	last := time.Duration(x.reported.Load())
	return last != 0 && x.s.cfg.Clock()-last > healthReportInterval
}
