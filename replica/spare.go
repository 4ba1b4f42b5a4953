package replica

import (
	"errors"
	"net"
	"os"
	"time"

	"github.com/pollux-ha/pollux/checkpoint"
)

// errLent ends a session whose connection has been handed over for use in the opposite direction.
var errLent = errors.New("the connection is used for a call from here")

// TakeIdleConn returns a connection from host that has carried no data yet and satisfies accept, or nil if there is
// none. In a switchover the old primary opens one while its guest is still running, because output is held until the
// new primary has connected.
func (s *Side) Spare(host string, suits func(net.Conn) bool) net.Conn {
	s.mu.Lock()
	for _, x := range s.sessions {
		if x.silent && x.lend == nil && x.host == host && suits(x.conn) {
			lend := make(chan bool, 1)
			x.lend = lend
			_ = x.conn.SetReadDeadline(time.Unix(1, 0)) // unblock the session's reader
			s.mu.Unlock()
			if !<-lend {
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
func (x *session) first() (checkpoint.Message, error) {
	set := func(silent bool) (lend chan bool) {
		x.s.mu.Lock()
		defer x.s.mu.Unlock()
		x.silent = silent
		return x.lend
	}
	set(true)
	m, err := x.reader.Next()
	if lend := set(false); lend != nil {
		nothing := errors.Is(err, os.ErrDeadlineExceeded) && !x.spoken
		lend <- nothing
		if nothing {
			return nil, errLent
		}
	}
	return m, err
}
