package dataplane

import (
	"crypto/tls"
	"net"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// spareConn returns the spare connection that the peer opened in advance, and its link.
func (p *process) spareConn(peer raftstate.ProcessID) (conn net.Conn, link int) {
	conn = p.roles.Side().TakeIdleConn(peer.Host, func(c net.Conn) bool {
		t, ok := c.(*tls.Conn)
		if !ok {
			return false
		}
		lc, ok := t.NetConn().(*linkConn)
		if ok {
			link = lc.link
		}
		return ok
	})
	return conn, link
}
