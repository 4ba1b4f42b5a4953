// Package rpc implements the control plane's single TCP port. All traffic is TLS 1.3, and ALPN selects the protocol:
// Raft, RPC between daemons, or joining.
//
// An unauthenticated client can neither obtain anything nor block the port. Handshakes and joins are limited in
// duration and number. Above the limit the oldest are closed, starting with those from the busiest address. Only the
// join protocol is open to machines without a certificate.
package rpc

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"sync"
	"syscall"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/internal/connlimit"
)

const (
	handshakeTimeout = 5 * time.Second
	// maxRejectedBytes bounds the request of a rejected member.
	maxRejectedBytes = 64 << 10
	// maxHandshakes bounds the concurrent handshakes. A member's takes milliseconds.
	maxHandshakes = 128
	// maxJoins bounds the concurrent joins, and maxRejected the rejected members that are being sent the reason.
	maxJoins    = 8
	maxRejected = 16
	keepAlive   = 5 * time.Second
	// dialTimeout bounds a dial to a machine that is down, if no router reports it as unreachable.
	dialTimeout = 3 * time.Second
)

// Port is the listening cluster port.
type Port struct {
	id     *pki.Identity
	issuer *pki.Issuer
	// allowed is called for each member that connects. An error rejects it.
	allowed func(pki.Peer) error
	log     *zap.Logger
	// DialVia, if set, opens Raft's outbound connections.
	DialVia DialFunc
	// Find, if set, returns the current address of a member that may have moved.
	Find FindFunc
	// OnTimeout, if set, is called when a handshake with a member times out.
	OnTimeout TimeoutFunc

	listener net.Listener
	tls      *tls.Config
	raft     *queue
	rpc      *queue
	// Limiters for connections in their handshake, joiners without a certificate, and rejected members.
	pending, joins, rejected *connlimit.Limiter

	mu      sync.Mutex
	members map[*memberConn]struct{} // accepted and still open
	closed  bool
	wg      sync.WaitGroup
}

// Listen opens the port. If issuer is nil, no machine can join.
func Listen(address string, id *pki.Identity, issuer *pki.Issuer, allowed func(pki.Peer) error, log *zap.Logger) (*Port, error) {
	l, err := net.Listen("tcp", address)
	if errors.Is(err, syscall.EADDRINUSE) {
		return nil, fmt.Errorf("cluster_address %s is in use: another Pollux daemon runs here, or another program has the port (`ss -ltnp` shows which)", address)
	}
	if errors.Is(err, syscall.EADDRNOTAVAIL) {
		return nil, fmt.Errorf("cluster_address %s is not an address of this machine", address)
	}
	if err != nil {
		return nil, fmt.Errorf("open cluster_address %s: %w", address, err)
	}
	p := &Port{
		id: id, issuer: issuer, allowed: allowed, log: log, listener: l,
		tls:  id.MuxConfig(func() bool { return issuer != nil && issuer.Ready() == nil }, pki.ALPNRaft, pki.ALPNRPC),
		raft: newQueue(l.Addr()), rpc: newQueue(l.Addr()),
		joins: connlimit.New(maxJoins), rejected: connlimit.New(maxRejected), pending: connlimit.New(maxHandshakes), members: map[*memberConn]struct{}{},
	}
	p.wg.Go(p.accept)
	return p, nil
}

// Addr returns the address that the port is bound to.
func (p *Port) Addr() net.Addr { return p.listener.Addr() }

// RPC returns a listener for RPC connections that have completed their handshake.
func (p *Port) RPC() net.Listener { return p.rpc }

// Close closes the port and all connections that came in through it.
func (p *Port) Close() error {
	err := p.listener.Close()
	p.mu.Lock()
	p.closed = true
	p.mu.Unlock()
	p.pending.Close()
	p.joins.Close()
	p.rejected.Close()
	p.raft.Close()
	p.rpc.Close()
	for _, m := range p.memberConns() {
		m.Close()
	}
	p.wg.Wait()
	return err
}

func (p *Port) accept() {
	p.pending.Receive(p.listener, func(err error) { p.log.Warn("accept on the cluster port", zap.Error(err)) },
		func(conn net.Conn, leave func()) {
			if t, ok := conn.(*net.TCPConn); ok {
				_ = t.SetKeepAliveConfig(net.KeepAliveConfig{Enable: true, Idle: keepAlive, Interval: keepAlive, Count: 3})
			}
			p.wg.Go(func() { p.handshake(conn, leave) })
		})
}

func (p *Port) handshake(c net.Conn, leave func()) {
	conn := tls.Server(c, p.tls)
	ctx, cancel := context.WithTimeout(context.Background(), handshakeTimeout)
	err := conn.HandshakeContext(ctx)
	cancel()
	leave()
	if errors.Is(err, pki.ErrRevoked) {
		p.log.Warn("a member was rejected", zap.Stringer("from", c.RemoteAddr()), zap.Error(err))
		c.Close()
		return
	}
	if err != nil {
		p.log.Debug("handshake refused", zap.Stringer("from", c.RemoteAddr()), zap.Error(err))
		c.Close()
		return
	}
	state := conn.ConnectionState()
	if state.NegotiatedProtocol == pki.ALPNJoin {
		p.join(conn)
		return
	}
	peer, err := pki.PeerOf(state)
	if err == nil {
		err = p.authorize(peer)
	}
	if err != nil {
		p.log.Warn("a member was rejected", zap.Stringer("from", c.RemoteAddr()), zap.Error(err))
		var rpcErr *RPCError
		if errors.As(err, &rpcErr) && state.NegotiatedProtocol == pki.ALPNRPC {
			p.sendRejection(conn, rpcErr)
		}
		c.Close()
		return
	}
	q := p.rpc
	if state.NegotiatedProtocol == pki.ALPNRaft {
		q = p.raft
	}
	m := &memberConn{Conn: conn, peer: peer, port: p}
	p.mu.Lock()
	if p.closed {
		p.mu.Unlock()
		conn.Close()
		return
	}
	p.members[m] = struct{}{}
	p.mu.Unlock()
	if !q.put(m) {
		m.Close()
	}
}

// authorize returns an error if a member must be rejected. An *RPCError may be sent to the member.
func (p *Port) authorize(peer pki.Peer) error {
	if p.allowed != nil {
		if err := p.allowed(peer); err != nil {
			return err
		}
	}
	if err := p.id.Current(peer); err != nil {
		return &RPCError{Status: http.StatusForbidden, Code: CodeRevoked, Serial: peer.Serial, Message: "the certificate of " + peer.Name + " was revoked"}
	}
	return nil
}

// Recheck closes the connections of members that are no longer allowed.
func (p *Port) Recheck() {
	for _, m := range p.memberConns() {
		if p.authorize(m.peer) != nil {
			m.Close()
		}
	}
}

func (p *Port) memberConns() []*memberConn {
	p.mu.Lock()
	defer p.mu.Unlock()
	all := make([]*memberConn, 0, len(p.members))
	for m := range p.members {
		all = append(all, m)
	}
	return all
}

func (p *Port) join(conn *tls.Conn) {
	leave, ok := p.joins.Enter(conn.NetConn())
	if !ok {
		return
	}
	defer leave()
	if err := p.issuer.Serve(conn); err != nil {
		p.log.Warn("a machine could not join", zap.Error(err))
	}
}

// sendRejection responds to a rejected member's first request with the reason. No handler sees the request.
func (p *Port) sendRejection(conn *tls.Conn, why *RPCError) {
	leave, ok := p.rejected.Enter(conn.NetConn())
	if !ok {
		return
	}
	defer leave()
	defer conn.Close()
	if err := conn.SetDeadline(time.Now().Add(handshakeTimeout)); err != nil {
		return
	}
	r, err := http.ReadRequest(bufio.NewReader(io.LimitReader(conn, maxRejectedBytes)))
	if err == nil && r.Header.Get("Expect") == "" { // otherwise the client holds the body back
		_, err = io.Copy(io.Discard, r.Body) // closing with unread data would discard the response
	}
	body, merr := json.Marshal(why)
	if errors.Join(err, merr) != nil {
		return
	}
	answer := http.Response{
		StatusCode: why.Status, ProtoMajor: 1, ProtoMinor: 1, Header: http.Header{"Content-Type": {"application/json"}},
		Body: io.NopCloser(bytes.NewReader(body)), ContentLength: int64(len(body)), Close: true,
	}
	_ = answer.Write(conn) // on failure the client retries
}

// memberConn is a member's connection. It hides the *tls.Conn, because net/http would expect to know the negotiated
// protocol.
type memberConn struct {
	net.Conn
	peer pki.Peer
	port *Port
}

func (m *memberConn) Close() error {
	m.port.mu.Lock()
	delete(m.port.members, m)
	m.port.mu.Unlock()
	return m.Conn.Close()
}

// queue is a net.Listener that is fed through put.
type queue struct {
	addr net.Addr
	c    chan net.Conn
	done chan struct{}
	once sync.Once
}

func newQueue(addr net.Addr) *queue {
	return &queue{addr: addr, c: make(chan net.Conn), done: make(chan struct{})}
}

func (q *queue) put(c net.Conn) bool {
	select {
	case q.c <- c:
		return true
	case <-q.done:
		return false
	}
}

func (q *queue) Accept() (net.Conn, error) {
	select {
	case c := <-q.c:
		return c, nil
	case <-q.done:
		return nil, net.ErrClosed
	}
}

func (q *queue) Close() error {
	q.once.Do(func() { close(q.done) })
	return nil
}

func (q *queue) Addr() net.Addr { return q.addr }

// borrowedQueue is a view of a queue that can be closed without closing the queue.
type borrowedQueue struct {
	*queue
	done chan struct{}
	once sync.Once
}

func (l *borrowedQueue) Accept() (net.Conn, error) {
	select {
	case c := <-l.queue.c:
		return c, nil
	case <-l.done:
	case <-l.queue.done:
	}
	return nil, net.ErrClosed
}

func (l *borrowedQueue) Close() error {
	l.once.Do(func() { close(l.done) })
	return nil
}
