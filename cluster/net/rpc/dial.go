package rpc

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/cluster/pki"
)

// At joins a member's name and address. Dialing the result accepts only the member of that name.
func At(name, address string) string { return name + "@" + address }

// Split is the inverse of At. An empty name matches any member.
func Split(at string) (name, address string) {
	if name, address, ok := strings.Cut(at, "@"); ok {
		return name, address
	}
	return "", at
}

// DialFunc opens a TCP connection. Tests supply their own to cut links.
type DialFunc func(ctx context.Context, address string) (net.Conn, error)

// orTCP returns f, or a plain TCP dialer if f is nil.
func (f DialFunc) orTCP() DialFunc {
	if f != nil {
		return f
	}
	return func(ctx context.Context, address string) (net.Conn, error) { return DialMSS(ctx, address, 0) }
}

// DialMSS opens a TCP connection with the given maximum segment size in both directions. If segment is 0, the
// interfaces determine it.
func DialMSS(ctx context.Context, address string, segment int) (net.Conn, error) {
	d := net.Dialer{Timeout: dialTimeout, KeepAliveConfig: net.KeepAliveConfig{Enable: true, Idle: keepAlive, Interval: keepAlive, Count: 3}}
	if segment > 0 {
		d.ControlContext = func(_ context.Context, _, _ string, c syscall.RawConn) (err error) {
			e := c.Control(func(fd uintptr) { err = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_MAXSEG, segment) }) // advertised to the peer
			return errors.Join(err, e)
		}
	}
	return d.DialContext(ctx, "tcp", address)
}

// FindFunc returns the last known address of the named member, or "".
type FindFunc func(name string) string

// TimeoutFunc is called for a member that accepted a connection but did not complete the handshake in time.
type TimeoutFunc func(name, address string)

// fallbackDelay is how long a member's newest address is tried before the caller's address is tried in parallel.
const fallbackDelay = 100 * time.Millisecond

// dialer connects to members for one protocol.
//
// A handshake costs both sides far more than a call. When CPU time is short, calls time out and lose their connections.
// If each then started or aborted its own handshake, handshakes would consume all the CPU time and no call would
// succeed again.
type dialer struct {
	id        *pki.Identity
	via       DialFunc
	find      FindFunc
	onTimeout TimeoutFunc
	alpn      string
	// acquire, if set, blocks until a handshake with the address may begin.
	acquire func(ctx context.Context, address string) (leave func(), err error)
}

// dial connects to a member, given in the form of At. That address comes from Raft's log or the configuration. If the
// member has moved since, find supplies the new one.
func (d dialer) dial(ctx context.Context, at string) (*tls.Conn, error) {
	name, address := Split(at)
	newest := ""
	if d.find != nil && name != "" {
		newest = d.find(name)
	}
	if newest == "" || newest == address {
		return d.dialAt(ctx, at)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type result struct {
		conn *tls.Conn
		err  error
	}
	results := make(chan result, 2)
	try := func(at string) {
		conn, err := d.dialAt(ctx, at)
		results <- result{conn, err}
	}
	go try(At(name, newest))
	later := time.NewTimer(fallbackDelay)
	defer later.Stop()
	var errs []error
	for open, begun := 1, false; ; {
		select {
		case r := <-results:
			open--
			if r.err == nil {
				if open > 0 {
					go func() { // close the slower connection
						if r := <-results; r.err == nil {
							r.conn.Close()
						}
					}()
				}
				return r.conn, nil
			}
			if errs = append(errs, r.err); len(errs) == 2 {
				return nil, errors.Join(errs...)
			}
			later.Reset(0)
		case <-later.C:
			if !begun {
				open, begun = open+1, true
				go try(at)
			}
		}
	}
}

// dialAt connects to a member at exactly the given address.
func (d dialer) dialAt(ctx context.Context, at string) (*tls.Conn, error) {
	name, address := Split(at)
	raw, err := d.via(ctx, address)
	if err != nil {
		return nil, err
	}
	if d.acquire != nil {
		leave, err := d.acquire(ctx, address)
		if err != nil {
			raw.Close()
			return nil, fmt.Errorf("connect to %s: %w", at, err)
		}
		defer leave()
	}
	ctx, cancel := context.WithTimeout(ctx, handshakeTimeout)
	defer cancel()
	conn := tls.Client(raw, d.id.ClientConfig(name, d.alpn))
	if err := conn.HandshakeContext(ctx); err != nil {
		raw.Close()
		if d.onTimeout != nil && errors.Is(err, context.DeadlineExceeded) {
			d.onTimeout(name, address)
		}
		return nil, fmt.Errorf("connect to %s: %w", at, err)
	}
	return conn, nil
}

// maxHandshakesPerAddress limits the concurrent RPC handshakes with one address. With two, one that hangs blocks no
// other call.
const maxHandshakesPerAddress = 2

// handshakeLimiter enforces maxHandshakesPerAddress.
type handshakeLimiter struct{ byAddress sync.Map }

// callDoneKey is the key, in a dial's context, of a channel that is closed when the call ends. net/http continues a
// dial after that.
type callDoneKey struct{}

func (t *handshakeLimiter) acquire(ctx context.Context, address string) (leave func(), err error) {
	places, _ := t.byAddress.LoadOrStore(address, make(chan struct{}, maxHandshakesPerAddress))
	taken, _ := places.(chan struct{})
	over, _ := ctx.Value(callDoneKey{}).(<-chan struct{})
	select {
	case taken <- struct{}{}:
		return func() { <-taken }, nil
	case <-over:
		return nil, context.Canceled
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}
