package replica

import (
	"errors"
	"net"
	"os"
	"time"

	"github.com/pollux-ha/pollux/checkpoint"
)

// errHandedOver ends a session whose connection has been handed over for use in the opposite direction.
var errHandedOver = errors.New("the connection is used for a call from here")

// TakeIdleConn returns a connection from host that has carried no data yet and satisfies accept, or nil if there is
// none. In a switchover the old primary opens one while its guest is still running, because output is held until the
// new primary has connected.
func (s *Side) TakeIdleConn(host string, accept func(net.Conn) bool) net.Conn {
	s.mu.Lock()
	for _, x := range s.sessions {
		if x.awaitingFirst && x.handover == nil && x.host == host && accept(x.conn) {
			handover := make(chan bool, 1)
			x.handover = handover
			_ = x.conn.SetReadDeadline(time.Unix(1, 0)) // unblock the session's reader
			s.mu.Unlock()
			if !<-handover {
				return nil
			}
			_ = x.conn.SetDeadline(time.Time{})
			return x.conn
		}
	}
	s.mu.Unlock()
	return nil
}

// readFirst waits for the connection's first message. Until data arrives, TakeIdleConn may take the connection.
func (x *session) readFirst() (checkpoint.Message, error) {
	set := func(awaiting bool) (handover chan bool) {
		x.s.mu.Lock()
		defer x.s.mu.Unlock()
		x.awaitingFirst = awaiting
		return x.handover
	}
	set(true)
	m, err := x.reader.Next()
	if handover := set(false); handover != nil {
		unused := errors.Is(err, os.ErrDeadlineExceeded) && !x.gotData
		handover <- unused
		if unused {
			return nil, errHandedOver
		}
	}
	return m, err
}
