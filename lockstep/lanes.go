package lockstep

import (
	"context"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/internal/socket"
)

const (
	// Lanes carry the epochs of at least largeLaneBytes, or of smallLaneBytes if the guest leaves the host CPUs for them.
	largeLaneBytes, smallLaneBytes = 1 << 20, 128 << 10
	// laneFrameShare is the ratio of Config.LaneBytes to the smallest frame that is sent on a lane.
	laneFrameShare = 32
	// fastEpochs is the number of large epochs for which a high delivery rate remains valid.
	fastEpochs = 8
	// laneBackoff is how long no lanes are opened after their first failure. It doubles with each further one.
	laneBackoff = 10 * time.Minute
)

// LanesFor returns Config.Lanes for a host with the given number of CPUs.
func LanesFor(cpus int) int {
	if cpus == 1 {
		return 0
	}
	return min(cpus, checkpoint.MaxLanes)
}

// LaneBytesFor returns Config.LaneBytes for a host and a guest with the given numbers of CPUs. Without idle CPUs, passing
// a small epoch to other threads costs more than it saves.
func LaneBytesFor(hostCPUs, guestCPUs int) int {
	if hostCPUs-guestCPUs >= checkpoint.MaxLanes {
		return smallLaneBytes
	}
	return largeLaneBytes
}

// lanes are a stream's additional connections for large epochs. They are used only on a link that is faster than one
// CPU can feed. On a slower one they would gain nothing, and take bandwidth from heartbeats and other guests.
type lanes struct {
	wanted  chan struct{} // capacity 1; signals that a large epoch could have used lanes
	open    atomic.Pointer[laneSet]
	used    atomic.Bool // the latest large epoch used the lanes
	fast    int         // large epochs for which the link still counts as fast; owned by the sender
	counted uint64      // bytes already added to the statistics; owned by the sender

	// Guarded by the Engine's mutex.
	lost   bool // a lane failed, so the stream must be replaced
	acked  uint64
	idleAt uint64 // written() when nothing was last in transit; saves system calls on idle lanes
}

type laneSet struct {
	conns   []*cpuYieldConn
	writers []*checkpoint.LaneWriter
}

// conns returns the lanes' connections, or nil until all are open.
func (l *lanes) conns() []*cpuYieldConn {
	if set := l.open.Load(); set != nil {
		return set.conns
	}
	return nil
}

// written returns the number of bytes written to the lanes.
func (l *lanes) written() (bytes uint64) {
	for _, c := range l.conns() {
		bytes += c.written.Load()
	}
	return bytes
}

// delivered returns the bytes that the replica's host has acknowledged, and whether there is a send backlog. The caller
// must hold e.mu.
func (l *lanes) delivered() (bytes uint64, backlog bool) {
	written := l.written()
	if written == l.idleAt {
		return l.acked, false
	}
	l.acked, l.idleAt = 0, written
	for _, c := range l.conns() {
		if i, ok := socket.Info(c.Conn); ok {
			l.acked, backlog = l.acked+i.Bytes_acked, backlog || i.Notsent_bytes > backlogBytes
			if i.Unacked > 0 || i.Notsent_bytes > 0 {
				l.idleAt = 0
			}
		}
	}
	return l.acked, backlog
}

// bulkConns returns the connections that currently carry large epochs.
func (s *stream) bulkConns() (all []net.Conn) {
	if !s.lanes.used.Load() {
		return []net.Conn{s.conn}
	}
	for _, c := range s.lanes.conns() {
		all = append(all, c.Conn)
	}
	return all
}

// lanesFor returns the lanes to use for a large epoch, if any.
func (s *stream) lanesFor(ep *epoch) []*checkpoint.LaneWriter {
	l, set := &s.lanes, s.lanes.open.Load()
	l.fast = max(l.fast-1, 0)
	if _, tcp := socket.Info(s.conn); !tcp || deliveryRate(s.bulkConns()...) >= fastRate {
		l.fast = fastEpochs
	}
	switch l.used.Store(l.fast > 0 && set != nil); {
	case l.fast == 0:
		return nil
	case set == nil:
		select {
		case l.wanted <- struct{}{}:
		default:
		}
		return nil
	}
	for _, c := range set.conns {
		c.background.Store(ep.background)
	}
	return set.writers
}

// runLanes opens the lanes when they are first wanted, and closes them with the stream. The caller must not hold e.mu.
func (t *peer) runLanes(s *stream) {
	for allowed := false; !allowed; {
		select {
		case <-s.lanes.wanted:
		case <-s.closed:
			return
		}
		t.e.mu.Lock()
		allowed = t.cfg.Now() >= t.lanesFrom
		t.e.mu.Unlock()
	}
	var all sync.WaitGroup
	defer all.Wait()
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	all.Go(func() {
		select {
		case <-s.closed:
			cancel()
		case <-ctx.Done():
		}
	})
	set := &laneSet{}
	for i := range t.cfg.Lanes {
		conn, w, err := t.openLane(ctx, s, i)
		if err != nil {
			t.e.log.Info("the stream continues on one connection", zap.Error(err))
			return
		}
		set.conns, set.writers = append(set.conns, conn), append(set.writers, w)
		all.Go(func() { w.Run(ctx.Done()); cancel() })
	}
	s.lanes.open.Store(set)
	<-ctx.Done()
}

// openLane returns a lane that the replica has accepted. It is closed when ctx ends.
func (t *peer) openLane(ctx context.Context, s *stream, index int) (*cpuYieldConn, *checkpoint.LaneWriter, error) {
	dialing, cancel := context.WithTimeout(ctx, handshakeTimeout)
	defer cancel()
	conn, _, err := t.dialer.Preconnect(dialing, s.link)
	if err != nil {
		return nil, nil, err
	}
	context.AfterFunc(ctx, func() { _ = closeAtOnce(conn) })
	out := &cpuYieldConn{Conn: conn, yielder: t.newYielder()}
	w, hello := checkpoint.NewWriter(out), checkpoint.Lane{Stream: s.id, Index: uint8(index)}
	_ = conn.SetDeadline(time.Now().Add(handshakeTimeout))
	if err := w.Write(&hello); err != nil {
		return nil, nil, err
	}
	m, err := checkpoint.NewReader(conn, nil, checkpoint.Limits{}).Next()
	if err != nil {
		return nil, nil, fmt.Errorf("open lane %d: %w", index, err)
	}
	if echo, ok := m.(*checkpoint.Lane); !ok || *echo != hello {
		return nil, nil, fmt.Errorf("open lane %d: unexpected %T", index, m)
	}
	return out, checkpoint.NewLaneWriter(w), conn.SetDeadline(time.Time{})
}

// lanesLost marks the stream for replacement by one without lanes. It returns an error if the stream can't be resumed.
func (t *peer) lanesLost(s *stream, m *checkpoint.LanesLost) error {
	t.laneBackoff = max(2*t.laneBackoff, laneBackoff)
	t.lanesFrom, s.lanes.lost = s.lastReceived+t.laneBackoff, true
	t.e.log.Warn("a parallel connection to the replica failed; using one connection", zap.String("why", m.Reason), zap.Duration("for", t.laneBackoff))
	if s.sync != nil {
		return fmt.Errorf("a parallel connection failed: %s", m.Reason)
	}
	return nil
}
