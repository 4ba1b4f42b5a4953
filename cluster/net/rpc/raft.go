package rpc

import (
	"context"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pollux-ha/pollux/cluster/pki"
)

// Streams is Raft's transport over the port.
type Streams struct {
	port    *Port
	timeout time.Duration
	open    context.Context
	end     context.CancelFunc

	mu       sync.Mutex
	attempts map[string]*attempt // in progress, or holding an unclaimed connection; by At
}

// attempt is an attempt to connect to a voter.
type attempt struct {
	done chan struct{}
	conn net.Conn
	err  error
}

var _ raft.StreamLayer = (*Streams)(nil)

// Raft returns the stream layer for the Raft protocol. Its Dial waits no longer than timeout.
func (p *Port) Raft(timeout time.Duration) *Streams {
	s := &Streams{port: p, timeout: timeout, attempts: map[string]*attempt{}}
	s.open, s.end = context.WithCancel(context.Background())
	return s
}

func (s *Streams) Accept() (net.Conn, error) { return s.port.raft.Accept() }
func (s *Streams) Addr() net.Addr            { return s.port.Addr() }

// Close stops accepting, and closes the connections that Raft has not claimed.
func (s *Streams) Close() error {
	s.mu.Lock()
	s.end()
	for _, a := range s.attempts {
		if a.conn != nil {
			a.conn.Close()
		}
	}
	clear(s.attempts)
	s.mu.Unlock()
	return s.port.raft.Close()
}

// Dial connects to a voter, given in the form of At. A handshake that outlasts one caller continues for the next.
func (s *Streams) Dial(address raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	at, timer := string(address), time.NewTimer(min(timeout, s.timeout))
	defer timer.Stop()
	for {
		a := s.join(at)
		select {
		case <-a.done:
			if a.err != nil {
				return nil, a.err
			}
			if s.take(at, a) {
				return a.conn, nil
			}
		case <-timer.C:
			return nil, fmt.Errorf("connect to %s: %w", at, context.DeadlineExceeded)
		}
	}
}

// join returns the attempt to connect to a voter, and begins one if there is none.
func (s *Streams) join(at string) *attempt {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.attempts[at] == nil {
		s.attempts[at] = &attempt{done: make(chan struct{})}
		go s.try(at, s.attempts[at])
	}
	return s.attempts[at]
}

func (s *Streams) try(at string, a *attempt) {
	defer close(a.done)
	d := dialer{id: s.port.id, find: s.port.Find, onTimeout: s.port.OnTimeout, alpn: pki.ALPNRaft, via: func(ctx context.Context, address string) (net.Conn, error) {
		ctx, cancel := context.WithTimeout(ctx, s.timeout) // TCP would retransmit a lost SYN only after a second
		defer cancel()
		return s.port.DialVia.orTCP()(ctx, address)
	}}
	conn, err := d.dial(s.open, at)
	s.mu.Lock()
	defer s.mu.Unlock()
	if err == nil && s.open.Err() != nil {
		conn.Close()
		err = net.ErrClosed
	}
	if a.err = err; err == nil {
		a.conn = conn
	} else if s.attempts[at] == a {
		delete(s.attempts, at)
	}
}

// take claims an attempt's connection, and reports whether the caller got it.
func (s *Streams) take(at string, a *attempt) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.attempts[at] != a {
		return false
	}
	delete(s.attempts, at)
	return true
}
