package lockstep

import (
	"net"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/internal/socket"
	"github.com/pollux-ha/pollux/lockstep/pace"
)

// pacing limits the rate of a sync, to leave bandwidth for other traffic on its link.
type pacing struct {
	pace  pace.Pace
	at    time.Duration // when the rate was last adjusted; 0 if not paced
	acked uint64        // bytes acknowledged by then
}

// updatePacing has the kernel pace a sync on a shared link, to keep the queues short for other guests' checkpoints. The
// checkpoints of a protected guest are never paced.
func (s *stream) updatePacing(now time.Duration, shared, copiesMemory bool) {
	p := &s.pacing
	if s.sync == nil && !copiesMemory || !shared {
		if p.at != 0 && limitRate(s.conn, ^uint64(0)) {
			*p = pacing{}
			for _, c := range s.lanes.conns() {
				limitRate(c.Conn, ^uint64(0))
			}
		}
		return
	}
	if i, due := p.due(s.bulkConns()[0], now); due {
		rate, lanes := p.next(i, s.bytesAcked, now), s.lanes.conns()
		limitRate(s.conn, rate)
		for _, c := range lanes {
			limitRate(c.Conn, rate/uint64(len(lanes)))
		}
	}
}

// due returns the connection's TCP state if it is time to adjust the rate.
func (p *pacing) due(c net.Conn, now time.Duration) (*unix.TCPInfo, bool) {
	if now-p.at < pace.Interval {
		return nil, false
	}
	return socket.Info(c)
}

// next returns the new rate. acked is the total that all connections of the transfer have delivered.
func (p *pacing) next(i *unix.TCPInfo, acked uint64, now time.Duration) uint64 {
	delivered := uint64(0)
	if p.at != 0 && acked > p.acked {
		delivered = uint64(float64(acked-p.acked) / (now - p.at).Seconds())
	}
	p.at, p.acked = now, acked
	return p.pace.Next(time.Duration(i.Rtt)*time.Microsecond, time.Duration(i.Min_rtt)*time.Microsecond, delivered)
}

// Paced returns c paced like a sync on a link that is shared with checkpoints. Only one goroutine may write to it.
// Close does not wait for that goroutine.
func Paced(c net.Conn, now func() time.Duration) net.Conn { return &pacedConn{Conn: c, now: now} }

type pacedConn struct {
	net.Conn
	now    func() time.Duration
	pacing pacing
}

func (c *pacedConn) Write(p []byte) (int, error) {
	if i, due := c.pacing.due(c.Conn, c.now()); due {
		limitRate(c.Conn, c.pacing.next(i, i.Bytes_acked, c.now()))
	}
	return c.Conn.Write(p)
}

func (c *pacedConn) Close() error { return closeAtOnce(c.Conn) }

func closeAtOnce(c net.Conn) error {
	if t, ok := c.(interface{ NetConn() net.Conn }); ok { // skip TLS close_notify, which can block
		return t.NetConn().Close()
	}
	return c.Close()
}

// limitRate sets a connection's maximum send rate, in bytes per second.
func limitRate(c net.Conn, rate uint64) bool {
	return socket.Do(c, func(fd int) error { return unix.SetsockoptUint64(fd, unix.SOL_SOCKET, unix.SO_MAX_PACING_RATE, rate) }) == nil
}

// lags reports whether much of the data just written is still unsent. The threshold is capped by the size of the send
// buffer, because Write blocks for the rest. It returns true if the kernel provides no information.
func (s *stream) lags(bytes uint64) bool {
	bufferBytes, conn := 0, s.conn
	if all := s.bulkConns(); bytes >= minProbeBytes {
		conn, bytes = all[0], bytes/uint64(len(all))
	}
	i, ok := socket.Info(conn)
	ok = ok && socket.Do(conn, func(fd int) (err error) {
		bufferBytes, err = unix.GetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_SNDBUF)
		return err
	}) == nil
	return !ok || uint64(i.Notsent_bytes) > min(bytes/2, uint64(bufferBytes)/4)
}

// deliveryRate returns the sum of the connections' recent burst delivery rates, in bytes per second, or 0 if unknown.
func deliveryRate(conns ...net.Conn) (rate uint64) {
	for _, c := range conns {
		if i, ok := socket.Info(c); ok {
			rate += i.Delivery_rate
		}
	}
	return rate
}

// backlogBytes is the amount of unsent data above which a send buffer holds more than heartbeats.
const backlogBytes = 16 << 10

// delivered reports whether sent data reaches the replica's host: some has since the last call, or none is in transit.
// ok is false if that can't be determined. It does not detect a replica that reads slowly.
func (s *stream) delivered(now time.Duration) (progressing, ok bool) {
	var acked uint64
	var inTransit, backlog bool
	if d, supported := s.conn.(deliveryReporter); supported {
		acked, inTransit = d.Delivered()
		backlog = s.out.written.Load() > acked+backlogBytes
	} else if i, supported := socket.Info(s.conn); supported {
		acked, inTransit, backlog = i.Bytes_acked, i.Unacked > 0, i.Notsent_bytes > backlogBytes
	} else {
		return false, false
	}
	onLanes, lanesBehind := s.lanes.delivered()
	acked, backlog = acked+onLanes, backlog || lanesBehind
	progressing = !inTransit || acked != s.bytesAcked
	if backlog && acked != s.bytesAcked {
		s.lastDrained = now
	}
	s.bytesAcked = acked
	return progressing, true
}

// deliveryReporter is a connection that can itself report how many bytes have reached the other host, and whether more
// are in transit.
type deliveryReporter interface {
	Delivered() (bytes uint64, inTransit bool)
}
