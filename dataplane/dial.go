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
	"github.com/pollux-ha/pollux/lockstep"
)

const (
	// smallSegment is what fits into packets of 1,280 bytes, which every path takes, with headers and options.
	smallSegment = 1200
	// deliveryLimit is when the kernel gives up a connection whose other end takes nothing. Both sides give a stream up
	// earlier; this is for what they have left behind. A replica may read nothing for a while that is filled: it is well above that.
	deliveryLimit = 90 * time.Second
	// muteAfter bounds the TLS handshake on a connection that was made: it takes milliseconds.
	muteAfter = 2 * time.Second
)

// streamSocket sets what all sockets of streams have in common.
func streamSocket(c syscall.RawConn) error {
	return setOption(c, unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(deliveryLimit/time.Millisecond))
}

func setOption(c syscall.RawConn, level, option, value int) error {
	var err error
	if e := c.Control(func(fd uintptr) { err = unix.SetsockoptInt(int(fd), level, option, value) }); e != nil {
		return e
	}
	return err
}

// listenStream listens on an address, whether this machine has it now or not.
func listenStream(address string) (net.Listener, error) {
	l := net.ListenConfig{Control: func(_, _ string, c syscall.RawConn) error {
		return errors.Join(streamSocket(c), setOption(c, unix.IPPROTO_IP, unix.IP_FREEBIND, 1)) // for IPv6 as well
	}}
	l.SetMultipathTCP(false) // links are chosen by the primary, and the process that listens is to have TCP alone
	return l.Listen(context.Background(), "tcp", address)
}

// dial opens a connection to the peer.
func (p *process) dial(ctx context.Context, r lockstep.Route) (net.Conn, error) {
	if p.identity == nil {
		return nil, errors.New("this process has no certificate: no checkpoint stream can be opened")
	}
	if err := p.wires.ready(ctx, r.Link); err != nil {
		return nil, fmt.Errorf("dial %s: %w", r.Address, err)
	}
	d := net.Dialer{Control: func(_, _ string, c syscall.RawConn) error {
		err := streamSocket(c)
		if r.Small {
			_ = setOption(c, unix.IPPROTO_TCP, unix.TCP_MAXSEG, smallSegment) // both ways: the other side is told
		}
		return err
	}}
	c, err := d.DialContext(ctx, "tcp", r.Address)
	if err != nil {
		return nil, err
	}
	onLink, err := p.wires.take(c, r.Link)
	if err != nil {
		c.Close()
		return nil, err
	}
	t := tls.Client(onLink, p.identity.ClientConfig(r.ProcessID.Host, pki.ALPNStream))
	shake, cancel := context.WithTimeout(ctx, muteAfter)
	defer cancel()
	if err := t.HandshakeContext(shake); err != nil {
		onLink.Close()
		if shake.Err() != nil {
			err = fmt.Errorf("%w: %w", lockstep.ErrMute, err)
		}
		return nil, err
	}
	p.identity.CutOff(t)
	return t, nil
}
