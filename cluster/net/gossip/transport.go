package gossip

import (
	"net"
	"sync"

	"github.com/hashicorp/memberlist"

	"github.com/pollux-ha/pollux/internal/connlimit"
)

// maxInboundConns limits the open inbound connections. A member's connection lasts milliseconds.
const maxInboundConns = 64

// transport wraps memberlist's transport with a connection limit, so that idle unauthenticated clients cannot exhaust
// the daemon's file descriptors.
type transport struct {
	*memberlist.NetTransport
	limiter *connlimit.Limiter
	streams chan net.Conn
	done    chan struct{}
	end     func() // closes done; idempotent
	wg      sync.WaitGroup
}

func newTransport(c *memberlist.NetTransportConfig) (*transport, error) {
	n, err := memberlist.NewNetTransport(c)
	if err != nil {
		return nil, err
	}
	t := &transport{NetTransport: n, limiter: connlimit.New(maxInboundConns), streams: make(chan net.Conn), done: make(chan struct{})}
	t.end = sync.OnceFunc(func() { close(t.done) })
	t.wg.Go(t.receive)
	return t, nil
}

func (t *transport) receive() {
	for {
		select {
		case c := <-t.NetTransport.StreamCh():
			leave, ok := t.limiter.Enter(c)
			if !ok {
				continue
			}
			select {
			case t.streams <- &limitedConn{Conn: c, leave: leave}:
			case <-t.done:
				c.Close()
			}
		case <-t.done:
			return
		}
	}
}

// StreamCh delivers inbound connections to memberlist.
func (t *transport) StreamCh() <-chan net.Conn { return t.streams }

// Shutdown stops the transport. It is idempotent.
func (t *transport) Shutdown() error {
	t.limiter.Close()
	err := t.NetTransport.Shutdown() // may hand a last connection over before it returns
	t.end()
	t.wg.Wait()
	return err
}

// limitedConn is a connection that releases its slot when closed.
type limitedConn struct {
	net.Conn
	leave func()
}

func (v *limitedConn) Close() error {
	v.leave()
	return v.Conn.Close()
}
