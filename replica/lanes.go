package replica

import (
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/internal/socket"
)

// A lane is lost after laneChecks consecutive checks find no data of an expected frame. That leaves time for two TCP
// retransmissions, and a stall of this process counts only once.
const laneChecks, laneCheckInterval = 4, 250 * time.Millisecond

var errLaneStalled = errors.New("no data arrives")

// lane is an additional connection of a stream.
type lane struct {
	*checkpoint.LaneReader
	active atomic.Bool // data has arrived since the last check
	main   *session
}

// received records activity without reading the clock.
func (l *lane) received() {
	l.active.Store(true)
	l.main.resumed.Store(true)
}

// serveLane reads a lane of the current stream until either ends.
func (x *session) serveLane(m *checkpoint.Lane) error {
	main := x.s.current.Load()
	l := &lane{main: main, LaneReader: checkpoint.NewLaneReader(x.reader)}
	if main == nil || main.host != x.host || main.hello.Stream != m.Stream || !main.lanes[m.Index].CompareAndSwap(nil, l) {
		return fmt.Errorf("%w: lane %d of stream %#x", errEnded, m.Index, m.Stream)
	}
	if err := x.writer.Write(m); err != nil {
		return err
	}
	_ = x.conn.SetDeadline(time.Time{})
	x.s.running.Go(func() {
		select {
		case <-main.gone:
			x.abort()
		case <-x.gone:
		}
	})
	x.lane = l
	l.Run(x.gone)
	return l.Err()
}

// fromLane implements checkpoint.Reader.FromLane.
func (x *session) fromLane(index int) (f checkpoint.LaneFrame, err error) {
	l := x.lanes[index].Load()
	if l == nil {
		return f, fmt.Errorf("%w: lane %d is not open", checkpoint.ErrCorrupt, index)
	}
	if x.reader.IsBulkSync() {
		x.yielder.Yield()
	}
	x.beginWait()
	defer x.endWait()
	for idle := 0; idle < laneChecks; {
		select {
		case f, open := <-l.Frames():
			if !open {
				return f, l.Err()
			}
			x.s.recordActivity()
			return f, nil
		case <-x.gone:
			return f, errEnded
		case <-x.abandon:
			return f, errLaneStalled
		case <-time.After(laneCheckInterval):
			if idle++; l.active.Swap(false) {
				idle = 0
			}
		}
	}
	return f, errLaneStalled
}

// abandonLane interrupts a wait for a lane if unread data may have closed the main connection's receive window, which
// blocks heartbeats. It reports whether it did.
func (x *session) abandonLane() bool {
	var info uint64
	err := socket.Do(x.conn, func(fd int) (err error) {
		info, err = unix.GetsockoptUint64(fd, unix.SOL_SOCKET, unix.SO_MEMINFO)
		return err
	})
	if used, size := uint32(info), uint32(info>>32); err != nil || used < size/4 { // Linux closes it only beyond about half
		return false
	}
	select {
	case x.abandon <- struct{}{}:
		return true
	default:
		return false
	}
}
