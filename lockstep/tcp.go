package lockstep

import (
	"net"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/internal/socket"
	"github.com/pollux-ha/pollux/lockstep/pace"
)

// pacing is how a synchronization leaves room on its link.
type pacing struct {
	pace  pace.Pace
	at    time.Duration // when it was last adapted; 0: it is not paced
	acked uint64        // by then
}

// makeRoom has the kernel send a synchronization no faster than leaves the link's queues short, where other guests'
// checkpoints wait in them. Those of a guest that is protected are never held back.
func (s *stream) makeRoom(now time.Duration, shared, copiesMemory bool) {
	p := &s.pacing
	if s.fill == nil && !copiesMemory || !shared {
		if p.at != 0 && limitRate(s.conn, ^uint64(0)) {
			*p = pacing{}
			for _, c := range s.lanes.conns() {
				limitRate(c.Conn, ^uint64(0))
			}
		}
		return
	}
	if i, due := p.due(s.carriers()[0], now); due {
		rate, lanes := p.next(i, s.bytesAcked, now), s.lanes.conns()
		limitRate(s.conn, rate)
		for _, c := range lanes {
			limitRate(c.Conn, rate/uint64(len(lanes)))
		}
	}
}

// due returns the state of a connection if it is time for a new rate.
func (p *pacing) due(c net.Conn, now time.Duration) (*unix.TCPInfo, bool) {
	if now-p.at < pace.Every {
		return nil, false
	}
	return socket.Info(c)
}

// next returns that rate. acked is what all connections of the transfer have delivered.
func (p *pacing) next(i *unix.TCPInfo, acked uint64, now time.Duration) uint64 {
	arrives := uint64(0)
	if p.at != 0 && acked > p.acked {
		arrives = uint64(float64(acked-p.acked) / (now - p.at).Seconds())
	}
	p.at, p.acked = now, acked
	return p.pace.Next(time.Duration(i.Rtt)*time.Microsecond, time.Duration(i.Min_rtt)*time.Microsecond, arrives)
}

// Yield paces a connection as a synchronization is paced on a link that it shares with checkpoints. One goroutine writes to it. Its Close does not wait
// for that one.
func Yield(c net.Conn, now func() time.Duration) net.Conn { return &yielding{Conn: c, now: now} }

type yielding struct {
	net.Conn
	now    func() time.Duration
	pacing pacing
}

func (c *yielding) Write(p []byte) (int, error) {
	if i, due := c.pacing.due(c.Conn, c.now()); due {
		limitRate(c.Conn, c.pacing.next(i, i.Bytes_acked, c.now()))
	}
	return c.Conn.Write(p)
}

func (c *yielding) Close() error { return closeAtOnce(c.Conn) }

func closeAtOnce(c net.Conn) error {
	if t, ok := c.(interface{ NetConn() net.Conn }); ok { // TLS would say goodbye first
		return t.NetConn().Close()
	}
	return c.Close()
}

// limitRate bounds what a connection sends, in bytes a second.
func limitRate(c net.Conn, rate uint64) bool {
	return socket.Do(c, func(fd int) error { return unix.SetsockoptUint64(fd, unix.SOL_SOCKET, unix.SO_MAX_PACING_RATE, rate) }) == nil
}

// lags reports whether the connection is still busy with a good part of the bytes that have just been written to it, as far as there is
// room for them: writing waits for the rest. It does where the kernel says nothing.
func (s *stream) lags(bytes uint64) bool {
	room, conn := 0, s.conn
	if all := s.carriers(); bytes >= tellingBytes {
		conn, bytes = all[0], bytes/uint64(len(all))
	}
	i, ok := socket.Info(conn)
	ok = ok && socket.Do(conn, func(fd int) (err error) {
		room, err = unix.GetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_SNDBUF)
		return err
	}) == nil
	return !ok || uint64(i.Notsent_bytes) > min(bytes/2, uint64(room)/4)
}

// deliveryRate is how many bytes a second connections have lately delivered in a burst; 0: unknown.
func deliveryRate(conns ...net.Conn) (rate uint64) {
	for _, c := range conns {
		if i, ok := socket.Info(c); ok {
			rate += i.Delivery_rate
		}
	}
	return rate
}

// backlogBytes in a send buffer are more than heartbeats.
const backlogBytes = 16 << 10

// delivered reports whether what was sent arrives at the replica's host: something has since the last call, or nothing is
// under way. ok: it can be known. A replica that reads slowly is none of its concern.
func (s *stream) delivered(now time.Duration) (yes, ok bool) {
	var acked uint64
	var underWay, backlog bool
	if d, knows := s.conn.(deliverer); knows {
		acked, underWay = d.Delivered()
		backlog = s.out.written.Load() > acked+backlogBytes
	} else if i, knows := socket.Info(s.conn); knows {
		acked, underWay, backlog = i.Bytes_acked, i.Unacked > 0, i.Notsent_bytes > backlogBytes
	} else {
		return false, false
	}
	onLanes, lanesBehind := s.lanes.delivered()
	acked, backlog = acked+onLanes, backlog || lanesBehind
	yes = !underWay || acked != s.bytesAcked
	if backlog && acked != s.bytesAcked {
		s.lastDrained = now
	}
	s.bytesAcked = acked
	return yes, true
}

// deliverer is a connection that knows by itself how many bytes have arrived at the other host, and whether more are under way.
type deliverer interface {
	Delivered() (bytes uint64, underWay bool)
}
