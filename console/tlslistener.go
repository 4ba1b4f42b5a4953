package console

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"sync"
	"syscall"

	"go.uber.org/zap"
	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/internal/connlimit"
)

const (
	// maxUnauthenticated limits the connections that have not yet presented a valid token. At the limit, a new one
	// evicts the oldest of the address with the most.
	maxUnauthenticated = 128
	// maxUserConns limits the connections of one user.
	maxUserConns = 32
)

// tlsListener is the API's TCP listener. Accept returns only connections that have completed the TLS handshake.
type tlsListener struct {
	l               net.Listener
	config          *tls.Config
	log             *zap.Logger
	unauthenticated *connlimit.Limiter
	ready           chan net.Conn
	ctx             context.Context
	cancel          context.CancelFunc
	wg              sync.WaitGroup

	mu    sync.Mutex
	users map[string]int // open connections, by user
}

// ListenTLS opens the API's TCP port, even on an address that this machine does not currently have, because guests must
// start while the management network is down.
func ListenTLS(address string, id *pki.Identity, log *zap.Logger) (net.Listener, error) {
	lc := net.ListenConfig{Control: func(_, _ string, c syscall.RawConn) error {
		return c.Control(func(fd uintptr) { _ = unix.SetsockoptInt(int(fd), unix.IPPROTO_IP, unix.IP_FREEBIND, 1) }) // for IPv6 as well
	}}
	l, err := lc.Listen(context.Background(), "tcp", address)
	switch {
	case errors.Is(err, syscall.EADDRINUSE):
		return nil, fmt.Errorf("api_address %s is in use: another program has the port (`ss -ltnp` shows which)", address)
	case err != nil:
		return nil, fmt.Errorf("open api_address %s: %w", address, err)
	}
	g := &tlsListener{
		l: l, config: id.APIConfig(), log: log, unauthenticated: connlimit.New(maxUnauthenticated),
		ready: make(chan net.Conn), users: map[string]int{},
	}
	g.ctx, g.cancel = context.WithCancel(context.Background())
	g.wg.Go(g.run)
	return g, nil
}

func (g *tlsListener) run() {
	g.unauthenticated.Receive(g.l, func(err error) { g.log.Warn("accept on the API's port", zap.Error(err)) },
		func(c net.Conn, release func()) { g.wg.Go(func() { g.handshake(c, release) }) })
}

func (g *tlsListener) handshake(c net.Conn, release func()) {
	t := tls.Server(c, g.config)
	ctx, cancel := context.WithTimeout(g.ctx, headerTimeout)
	err := t.HandshakeContext(ctx)
	cancel()
	v := &clientConn{Conn: t, listener: g, release: release}
	if err != nil {
		g.log.Debug("handshake refused", zap.Stringer("from", c.RemoteAddr()), zap.Error(err))
		v.Close()
		return
	}
	select {
	case g.ready <- v:
	case <-g.ctx.Done():
		v.Close()
	}
}

func (g *tlsListener) Accept() (net.Conn, error) {
	select {
	case c := <-g.ready:
		return c, nil
	case <-g.ctx.Done():
		return nil, net.ErrClosed
	}
}

func (g *tlsListener) Addr() net.Addr { return g.l.Addr() }

// Close closes the port and the connections that Accept has not returned. Callers of Accept close the others.
func (g *tlsListener) Close() error {
	g.cancel()
	err := g.l.Close()
	g.unauthenticated.Close()
	g.wg.Wait()
	if errors.Is(err, net.ErrClosed) {
		return nil // net/http closes its listeners more than once
	}
	return err
}

// Visitor is a connection accepted by ListenTLS. It counts as unauthenticated until Admit succeeds.
type Visitor interface {
	net.Conn
	// Admit assigns the connection to a user. It returns false if the user has too many, or if the connection is closed
	// or belongs to another user. A browser's connection may change users, because browsers reuse connections across
	// logins.
	Admit(user string, browser bool) bool
}

type clientConn struct {
	net.Conn
	listener *tlsListener
	release  func()

	mu     sync.Mutex
	user   string
	closed bool
}

func (v *clientConn) Admit(user string, browser bool) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.user == user {
		return true
	}
	if v.user != "" && !browser || v.closed {
		return false
	}
	v.listener.mu.Lock()
	defer v.listener.mu.Unlock()
	if v.listener.users[user] >= maxUserConns {
		return false
	}
	v.releaseUser()
	v.listener.users[user]++
	v.user = user
	v.release()
	return true
}

func (v *clientConn) Close() error {
	v.mu.Lock()
	defer v.mu.Unlock()
	if !v.closed {
		v.closed = true
		v.release()
		v.listener.mu.Lock()
		v.releaseUser()
		v.listener.mu.Unlock()
	}
	return v.Conn.Close()
}

// releaseUser removes the connection from its user's count. The caller holds v.mu and the listener's mu.
func (v *clientConn) releaseUser() {
	if v.user == "" {
		return
	}
	if v.listener.users[v.user]--; v.listener.users[v.user] == 0 {
		delete(v.listener.users, v.user)
	}
	v.user = ""
}
