package dataplane

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/internal/portrange"
	"github.com/pollux-ha/pollux/lockstep"
)

const (
	// smallSegment is a TCP segment size that, with headers and options, fits the 1,280-byte MTU that every path
	// supports.
	smallSegment = 1200
	// tcpUserTimeout is when the kernel aborts a connection whose peer accepts no data. Both sides time a stream out
	// earlier, so this only cleans up abandoned sockets. It is well above the time for which a syncing replica may stop
	// reading.
	tcpUserTimeout = 90 * time.Second
	// clientHandshakeTimeout is the timeout of the TLS handshake on an established connection, which normally takes
	// milliseconds.
	clientHandshakeTimeout = 2 * time.Second
)

// streamSocket sets the options common to all stream sockets.
func streamSocket(c syscall.RawConn) error {
	return setOption(c, unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(tcpUserTimeout/time.Millisecond))
}

func setOption(c syscall.RawConn, level, option, value int) error {
	var err error
	if e := c.Control(func(fd uintptr) { err = unix.SetsockoptInt(int(fd), level, option, value) }); e != nil {
		return e
	}
	return err
}

// listenStream listens on one of the ports at an address, even if this host does not currently have it.
func listenStream(address string, ports portrange.Range) (net.Listener, error) {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		return nil, err
	}
	l := net.ListenConfig{Control: func(_, _ string, c syscall.RawConn) error {
		return errors.Join(streamSocket(c), setOption(c, unix.IPPROTO_IP, unix.IP_FREEBIND, 1)) // also covers IPv6
	}}
	l.SetMultipathTCP(false) // the primary chooses the links, and the listening process must use only plain TCP
	listener, err := ports.Listen(l, host)
	if errors.Is(err, portrange.ErrExhausted) {
		err = fmt.Errorf("%w: widen replication_ports in the host's configuration and firewall, or stop what holds them (`ss -ltnp`)", err)
	}
	return listener, err
}

// dial opens a connection to the peer.
func (p *process) dial(ctx context.Context, r lockstep.Route) (net.Conn, error) {
	if p.identity == nil {
		return nil, errors.New("this process has no certificate: no checkpoint stream can be opened")
	}
	if err := p.links.awaitLink(ctx, r.Link); err != nil {
		return nil, fmt.Errorf("dial %s: %w", r.Address, err)
	}
	d := net.Dialer{Control: func(_, _ string, c syscall.RawConn) error {
		err := streamSocket(c)
		if r.Small {
			_ = setOption(c, unix.IPPROTO_TCP, unix.TCP_MAXSEG, smallSegment) // both directions: the MSS is advertised
		}
		return err
	}}
	c, err := d.DialContext(ctx, "tcp", r.Address)
	if err != nil {
		return nil, err
	}
	onLink, err := p.links.register(c, r.Link)
	if err != nil {
		c.Close()
		return nil, err
	}
	t := tls.Client(onLink, p.identity.ClientConfig(r.ProcessID.Host, pki.ALPNStream))
	handshakeCtx, cancel := context.WithTimeout(ctx, clientHandshakeTimeout)
	defer cancel()
	if err := t.HandshakeContext(handshakeCtx); err != nil {
		onLink.Close()
		if handshakeCtx.Err() != nil {
			err = fmt.Errorf("%w: %w", lockstep.ErrBlackhole, err)
		}
		return nil, err
	}
	p.identity.CloseOnRevocation(t)
	return t, nil
}
