package dataplane

import (
	"crypto/tls"
	"net"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// ready returns the spare connection that the peer opened in advance, and its link.
func (p *process) ready(twin raftstate.ProcessID) (conn net.Conn, link int) {
	conn = p.roles.Side().Spare(twin.Host, func(c net.Conn) bool {
		t, ok := c.(*tls.Conn)
		if !ok {
			return false
		}
		on, ok := t.NetConn().(*linkConn)
		if ok {
			link = on.link
		}
		return ok
	})
	return conn, link
}
