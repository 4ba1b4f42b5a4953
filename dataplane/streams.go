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
)

// handshakeTimeout bounds a TLS handshake.
const handshakeTimeout = 5 * time.Second

// pendingHandshakes limits the unauthenticated connections. A peer's handshake takes milliseconds.
const pendingHandshakes = 32

// complainEvery rate-limits log messages about rejected connections, so that clients can't flood the log.
const complainEvery = 10 * time.Second

// server handles authenticated streams.
type server interface {
	Serve(conn net.Conn, host string)
}

// streams listens for checkpoint streams.
type streams struct {
	all     []net.Listener // one per link
	wires   *wires
	id      *pki.Identity
	config  *tls.Config
	server  server
	log     *zap.Logger
	pending *connlimit.Limiter

	complained time.Time // guarded by logMu
	unsaid     int
	complaints sync.Mutex

	ctx    context.Context
	cancel context.CancelFunc
	wg     sync.WaitGroup
}

// listenStreams listens on every link's address, even one that this host does not currently have: an interface without
// carrier may have lost it, and the guest must still start. Streams are accepted as soon as the address returns.
func listenStreams(address string, also []string, id *pki.Identity, s server, w *wires, log *zap.Logger) (*streams, error) {
	if id == nil {
		return nil, errors.New("a checkpoint stream needs certificates: pki is empty")
	}
	var all []net.Listener
	for _, a := range append([]string{address}, also...) {
		l, err := listenStream(a)
		if err != nil {
			for _, l := range all {
				l.Close()
			}
			return nil, fmt.Errorf("listen for checkpoint streams: %w", err)
		}
		all = append(all, l)
	}
	w.mu.Lock()
	w.listeners = all
	w.mu.Unlock()
	st := &streams{all: all, wires: w, id: id, config: id.ServerConfig(pki.ALPNStream), server: s, log: log, pending: connlimit.New(pendingHandshakes)}
	st.ctx, st.cancel = context.WithCancel(context.Background())
	return st, nil
}

func (s *streams) run() {
	for i, l := range s.all {
		s.wg.Go(func() {
			s.pending.Receive(l, func(err error) { s.log.Error("accept checkpoint streams", zap.Error(err)) },
				func(c net.Conn, leave func()) { s.wg.Go(func() { s.serve(c, i, leave) }) })
		})
	}
}

// logRejected logs a rejected connection, at most once per rejectLogInterval.
func (s *streams) complain(what string, c net.Conn, err error) {
	s.complaints.Lock()
	defer s.complaints.Unlock()
	if time.Since(s.complained) < complainEvery {
		s.unsaid++
		return
	}
	s.log.Warn(what, zap.Stringer("from", c.RemoteAddr()), zap.Int("not_mentioned_before", s.unsaid), zap.Error(err))
	s.complained, s.unsaid = time.Now(), 0
}

// serve authenticates a connection on the given link, and passes it to the server.
func (s *streams) serve(c net.Conn, at int, leave func()) {
	onLink, err := s.wires.take(c, at)
	if err != nil {
		leave()
		s.complain("a checkpoint stream can't be taken", c, err)
		c.Close()
		return
	}
	c = onLink
	t := tls.Server(c, s.config)
	ctx, cancel := context.WithTimeout(s.ctx, handshakeTimeout)
	err = t.HandshakeContext(ctx)
	cancel()
	leave()
	if err != nil {
		s.complain("a checkpoint stream failed its handshake", c, err)
		c.Close()
		return
	}
	peer, err := pki.PeerOf(t.ConnectionState())
	if err == nil && peer.Role != pki.RoleHost {
		err = fmt.Errorf("%s is a %s: only hosts send checkpoints", peer.Name, peer.Role)
	}
	if err != nil {
		s.complain("a checkpoint stream is refused", c, err)
		c.Close()
		return
	}
	s.id.CutOff(t)
	s.server.Serve(t, peer.Name)
}

// close stops listening. The server is responsible for closing open streams.
func (s *streams) close() {
	s.cancel()
	for _, l := range s.all {
		l.Close()
	}
	s.pending.Close()
	s.wires.good()
}
