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

// At joins a member's name and address. Whoever dials it accepts nobody of another name.
func At(name, address string) string { return name + "@" + address }

// Split takes At apart. Without a name, any member will do.
func Split(at string) (name, address string) {
	if name, address, ok := strings.Cut(at, "@"); ok {
		return name, address
	}
	return "", at
}

// DialFunc makes a TCP connection. Tests give their own, to cut links.
type DialFunc func(ctx context.Context, address string) (net.Conn, error)

// orTCP is an ordinary one where there is none.
func (f DialFunc) orTCP() DialFunc {
	if f != nil {
		return f
	}
	return func(ctx context.Context, address string) (net.Conn, error) { return DialSmall(ctx, address, 0) }
}

// DialSmall makes a TCP connection on which no segment is larger, either way; 0: as large as the interfaces take.
func DialSmall(ctx context.Context, address string, segment int) (net.Conn, error) {
	d := net.Dialer{Timeout: dialLimit, KeepAliveConfig: net.KeepAliveConfig{Enable: true, Idle: keepAlive, Interval: keepAlive, Count: 3}}
	if segment > 0 {
		d.ControlContext = func(_ context.Context, _, _ string, c syscall.RawConn) (err error) {
			e := c.Control(func(fd uintptr) { err = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_MAXSEG, segment) }) // the other side is told
			return errors.Join(err, e)
		}
	}
	return d.DialContext(ctx, "tcp", address)
}

// FindFunc tells where the member of a name was last known to listen; "": that is not known.
type FindFunc func(name string) string

// MuteFunc is told of a member that took a connection and then did not answer in time.
type MuteFunc func(name, address string)

// findStagger is how long the newest address of a member is tried before the one that the caller has is tried beside it.
const findStagger = 100 * time.Millisecond

// dialer connects to members, for one protocol.
//
// A handshake costs both sides far more than a call. Where processors are short, calls time out and lose their connections; if each began a
// handshake of its own, or broke one off, these would take all the time that there is, and no member would ever be heard again.
type dialer struct {
	id   *pki.Identity
	via  DialFunc
	find FindFunc
	mute MuteFunc
	alpn string
	// turn, where set, waits until a handshake with an address may begin.
	turn func(ctx context.Context, address string) (leave func(), err error)
}

// dial connects to a member, in the form of At. Callers have its address from Raft's log or from a configuration: where it has moved
// since, find knows.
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
	later := time.NewTimer(findStagger)
	defer later.Stop()
	var errs []error
	for open, begun := 1, false; ; {
		select {
		case r := <-results:
			open--
			if r.err == nil {
				if open > 0 {
					go func() { // the other one comes too late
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

// dialAt connects to a member at the address that is given.
func (d dialer) dialAt(ctx context.Context, at string) (*tls.Conn, error) {
	name, address := Split(at)
	raw, err := d.via(ctx, address)
	if err != nil {
		return nil, err
	}
	if d.turn != nil {
		leave, err := d.turn(ctx, address)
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
		if d.mute != nil && errors.Is(err, context.DeadlineExceeded) {
			d.mute(name, address)
		}
		return nil, fmt.Errorf("connect to %s: %w", at, err)
	}
	return conn, nil
}

// handshakesMax is how many handshakes for calls are under way to one address. With two, one that hangs keeps nobody waiting.
const handshakesMax = 2

// turns has calls take turns with their handshakes.
type turns struct{ byAddress sync.Map }

// wantedKey is that of a channel in the context of a dial, which is closed when its call is over. net/http goes on with a dial then.
type wantedKey struct{}

func (t *turns) take(ctx context.Context, address string) (leave func(), err error) {
	places, _ := t.byAddress.LoadOrStore(address, make(chan struct{}, handshakesMax))
	taken, _ := places.(chan struct{})
	over, _ := ctx.Value(wantedKey{}).(<-chan struct{})
	select {
	case taken <- struct{}{}:
		return func() { <-taken }, nil
	case <-over:
		return nil, context.Canceled
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}
