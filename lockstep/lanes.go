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
	// laneFrameShare relates the smallest frame that takes a lane to Config.LaneBytes.
	laneFrameShare = 32
	// fastEpochs is for how many large epochs a high delivery rate counts.
	fastEpochs = 8
	// laneBackoff is how long no lanes are opened after their first failure. It doubles with each further one.
	laneBackoff = 10 * time.Minute
)

// LanesFor is Config.Lanes for a host with so many CPUs.
func LanesFor(cpus int) int {
	if cpus == 1 {
		return 0
	}
	return min(cpus, checkpoint.MaxLanes)
}

// lanes are a stream's additional connections for large epochs. They are used only on a link that is faster than one core.
// On a slower one they would gain nothing, and take bandwidth from heartbeats and other guests.
type lanes struct {
	wanted  chan struct{} // capacity 1: a large epoch could have used them
	open    atomic.Pointer[laneSet]
	used    atomic.Bool // by the latest large epoch
	fast    int         // large epochs for which the link still counts as fast; the sender's
	counted uint64      // bytes that are in the statistics; the sender's

	// Guarded by the Engine's mutex.
	lost   bool // so the stream has to be replaced
	acked  uint64
	idleAt uint64 // written, when nothing was in transit. Idle lanes cost no system calls
}

type laneSet struct {
	conns   []*politeConn
	writers []*checkpoint.LaneWriter
}

// conns is empty until all lanes are open.
func (l *lanes) conns() []*politeConn {
	if set := l.open.Load(); set != nil {
		return set.conns
	}
	return nil
}

// written is the number of bytes that were given to the lanes' connections.
func (l *lanes) written() (bytes uint64) {
	for _, c := range l.conns() {
		bytes += c.written.Load()
	}
	return bytes
}

// delivered returns the bytes that the replica's host has acknowledged, and whether many more wait. The Engine's mutex is held.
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

// carriers are the connections that large epochs currently take.
func (s *stream) carriers() (all []net.Conn) {
	if !s.lanes.used.Load() {
		return []net.Conn{s.conn}
	}
	for _, c := range s.lanes.conns() {
		all = append(all, c.Conn)
	}
	return all
}

// lanesFor returns the lanes that a large epoch takes, if any.
func (s *stream) lanesFor(ep *epoch) []*checkpoint.LaneWriter {
	l, set := &s.lanes, s.lanes.open.Load()
	l.fast = max(l.fast-1, 0)
	if _, tcp := socket.Info(s.conn); !tcp || deliveryRate(s.carriers()...) >= ampleRate {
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
		c.polite.Store(ep.unhurried)
	}
	return set.writers
}

// runLanes opens the lanes when they are first wanted, and closes them with the stream. The mutex is not held.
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
func (t *peer) openLane(ctx context.Context, s *stream, index int) (*politeConn, *checkpoint.LaneWriter, error) {
	dialing, cancel := context.WithTimeout(ctx, handshakeLimit)
	defer cancel()
	conn, _, err := t.calls.Ahead(dialing, s.link)
	if err != nil {
		return nil, nil, err
	}
	context.AfterFunc(ctx, func() { _ = closeAtOnce(conn) })
	out := &politeConn{Conn: conn, yielder: t.newYielder()}
	w, hello := checkpoint.NewWriter(out), checkpoint.Lane{Stream: s.id, Index: uint8(index)}
	_ = conn.SetDeadline(time.Now().Add(handshakeLimit))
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

// lanesLost has a stream replaced by one without lanes. It returns an error if the stream can't be resumed.
func (t *peer) lanesLost(s *stream, m *checkpoint.LanesLost) error {
	t.laneBackoff = max(2*t.laneBackoff, laneBackoff)
	t.lanesFrom, s.lanes.lost = s.lastHeard+t.laneBackoff, true
	t.e.log.Warn("a parallel connection to the replica failed; using one connection", zap.String("why", m.Reason), zap.Duration("for", t.laneBackoff))
	if s.fill != nil {
		return fmt.Errorf("a parallel connection failed: %s", m.Reason)
	}
	return nil
}
