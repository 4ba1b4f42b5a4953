package dataplane

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/internal/connlimit"
	"github.com/pollux-ha/pollux/internal/portrange"
)

// handshakeTimeout bounds a TLS handshake.
const handshakeTimeout = 5 * time.Second

// pendingHandshakes limits the unauthenticated connections. A peer's handshake takes milliseconds.
const pendingHandshakes = 32

// rejectLogInterval rate-limits log messages about rejected connections, so that clients can't flood the log.
const rejectLogInterval = 10 * time.Second

// server handles authenticated streams.
type server interface {
	Serve(conn net.Conn, host string)
}

// streams listens for checkpoint streams.
type streams struct {
	listeners []net.Listener // one per link
	links     *linkSockets
	id        *pki.Identity
	config    *tls.Config
	server    server
	log       *zap.Logger
	pending   *connlimit.Limiter

	lastLogged time.Time // guarded by logMu
	suppressed int
	logMu      sync.Mutex

	ctx    context.Context
	cancel context.CancelFunc
	wg     sync.WaitGroup
}

// listenStreams listens on every link's address, even one that this host does not currently have: an interface without
// carrier may have lost it, and the guest must still start. Streams are accepted as soon as the address returns.
func listenStreams(address string, extra []string, ports portrange.Range, id *pki.Identity, s server, w *linkSockets, log *zap.Logger) (*streams, error) {
	if id == nil {
		return nil, errors.New("a checkpoint stream needs certificates: pki is empty")
	}
	var listeners []net.Listener
	for _, a := range append([]string{address}, extra...) {
		l, err := listenStream(a, ports)
		if err != nil {
			for _, l := range listeners {
				l.Close()
			}
			return nil, fmt.Errorf("listen for checkpoint streams: %w", err)
		}
		listeners = append(listeners, l)
	}
	w.mu.Lock()
	w.listeners = listeners
	w.mu.Unlock()
	st := &streams{listeners: listeners, links: w, id: id, config: id.ServerConfig(pki.ALPNStream), server: s, log: log, pending: connlimit.New(pendingHandshakes)}
	st.ctx, st.cancel = context.WithCancel(context.Background())
	return st, nil
}

func (s *streams) run() {
	for i, l := range s.listeners {
		s.wg.Go(func() {
			s.pending.Receive(l, func(err error) { s.log.Error("accept checkpoint streams", zap.Error(err)) },
				func(c net.Conn, release func()) { s.wg.Go(func() { s.serve(c, i, release) }) })
		})
	}
}

// logRejected logs a rejected connection, at most once per rejectLogInterval.
func (s *streams) logRejected(what string, c net.Conn, err error) {
	s.logMu.Lock()
	defer s.logMu.Unlock()
	if time.Since(s.lastLogged) < rejectLogInterval {
		s.suppressed++
		return
	}
	s.log.Warn(what, zap.Stringer("from", c.RemoteAddr()), zap.Int("not_mentioned_before", s.suppressed), zap.Error(err))
	s.lastLogged, s.suppressed = time.Now(), 0
}

// serve authenticates a connection on the given link, and passes it to the server.
func (s *streams) serve(c net.Conn, link int, release func()) {
	onLink, err := s.links.register(c, link)
	if err != nil {
		release()
		s.logRejected("a checkpoint stream can't be taken", c, err)
		c.Close()
		return
	}
	c = onLink
	t := tls.Server(c, s.config)
	ctx, cancel := context.WithTimeout(s.ctx, handshakeTimeout)
	err = t.HandshakeContext(ctx)
	cancel()
	release()
	if err != nil {
		s.logRejected("a checkpoint stream failed its handshake", c, err)
		c.Close()
		return
	}
	peer, err := pki.PeerOf(t.ConnectionState())
	if err == nil && peer.Role != pki.RoleHost {
		err = fmt.Errorf("%s is a %s: only hosts send checkpoints", peer.Name, peer.Role)
	}
	if err != nil {
		s.logRejected("a checkpoint stream is refused", c, err)
		c.Close()
		return
	}
	s.id.CloseOnRevocation(t)
	s.server.Serve(t, peer.Name)
}

// close stops listening. The server is responsible for closing open streams.
func (s *streams) close() {
	s.cancel()
	for _, l := range s.listeners {
		l.Close()
	}
	s.pending.Close()
	s.links.clearFault()
}
