package qga

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"sync"
	"time"

	"github.com/pollux-ha/pollux/internal/connlimit"
)

const (
	// outputLimit is how many bytes of agent output are buffered for a client that does not read. Beyond that the
	// client is dropped.
	outputLimit = 1 << 20
	inputRetry  = 20 * time.Millisecond // for a busy agent
)

// Socket is the host's end of an agent's channel. It serves one client at a time.
type Socket struct {
	l     net.Listener
	input func(p []byte) (int, error)
	turn  chan struct{} // capacity 1; held while a client uses the agent
	// turnTimeout is how long Do waits for its turn. It is longer than any command takes.
	turnTimeout time.Duration

	mu      sync.Mutex
	conn    net.Conn // the current client, or nil
	pending []byte   // agent output for conn
	wake    *sync.Cond
	closed  bool
	wg      sync.WaitGroup
}

// Listen creates the socket at path, accessible only to its owner. input passes bytes to the guest agent and returns
// how many were accepted; an error ends the client's connection.
func Listen(path string, input func(p []byte) (int, error)) (*Socket, error) {
	// Remove a predecessor's socket. The path belongs to this process alone.
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("remove the stale agent socket: %w", err)
	}
	l, err := net.Listen("unix", path)
	if err != nil {
		return nil, fmt.Errorf("create the socket for the guest's agent: %w", err)
	}
	if err := os.Chmod(path, 0o600); err != nil {
		return nil, errors.Join(fmt.Errorf("protect the agent socket: %w", err), l.Close())
	}
	s := &Socket{l: l, input: input, turn: make(chan struct{}, 1), turnTimeout: syncTimeout + FreezeTimeout + 5*time.Second}
	s.wake = sync.NewCond(&s.mu)
	s.wg.Go(s.serve)
	return s, nil
}

// Output passes the agent's output to the client. It does not block, and discards the output if there is no client.
func (s *Socket) Output(p []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.conn == nil {
		return
	}
	if len(s.pending)+len(p) > outputLimit {
		s.drop()
		return
	}
	s.pending = append(s.pending, p...)
	s.wake.Broadcast()
}

// Close closes the socket and the current connection.
func (s *Socket) Close() error {
	s.mu.Lock()
	s.closed = true
	s.drop()
	s.mu.Unlock()
	err := s.l.Close()
	s.wg.Wait()
	return err
}

// drop closes the client's connection. The caller holds s.mu.
func (s *Socket) drop() {
	if s.conn != nil {
		s.conn.Close()
		s.conn, s.pending = nil, nil
	}
	s.wake.Broadcast()
}

func (s *Socket) serve() {
	next := connlimit.Accepter{From: s.l, OnError: func(error) {}} // the only client is the daemon, which learns of the problem on its own socket
	for {
		conn, ok := next.Next()
		if !ok {
			return
		}
		s.turn <- struct{}{}
		s.serveConn(conn)
	}
}

// Do runs an agent command for this process itself. It waits up to turnTimeout for the current client, and then drops
// it. Do must not be called after Close.
func (s *Socket) Do(ctx context.Context, name string) (json.RawMessage, error) {
	c, err := find(name)
	if err != nil {
		return nil, err
	}
	timeout := time.NewTimer(s.turnTimeout)
	defer timeout.Stop()
	for got := false; !got; {
		select {
		case s.turn <- struct{}{}:
			got = true
		case <-timeout.C:
			s.mu.Lock()
			s.drop()
			s.mu.Unlock()
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	near, far := net.Pipe()
	s.wg.Go(func() { s.serveConn(far) })
	return c.do(ctx, near)
}

// serveConn serves the client whose turn it is, until it disconnects.
func (s *Socket) serveConn(conn net.Conn) {
	defer func() { <-s.turn }()
	s.mu.Lock()
	if s.closed {
		s.mu.Unlock()
		conn.Close()
		return
	}
	s.conn, s.pending = conn, nil
	s.mu.Unlock()
	var writer sync.WaitGroup
	writer.Go(func() { s.write(conn) })
	s.read(conn)
	s.mu.Lock()
	if s.conn == conn {
		s.drop()
	}
	s.mu.Unlock()
	writer.Wait()
}

// read forwards the client's input to the agent until either side fails or closes.
func (s *Socket) read(conn net.Conn) {
	buf := make([]byte, 4096)
	for {
		n, err := conn.Read(buf)
		for p := buf[:n]; len(p) > 0; {
			taken, err := s.input(p)
			if err != nil || !s.serves(conn) {
				return
			}
			if p = p[taken:]; taken == 0 {
				time.Sleep(inputRetry)
			}
		}
		if err != nil {
			return
		}
	}
}

func (s *Socket) serves(conn net.Conn) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.conn == conn
}

// write forwards the agent's output to the client.
func (s *Socket) write(conn net.Conn) {
	for {
		s.mu.Lock()
		for s.conn == conn && len(s.pending) == 0 {
			s.wake.Wait()
		}
		p := s.pending
		s.pending = nil
		gone := s.conn != conn
		s.mu.Unlock()
		if gone {
			return
		}
		if _, err := conn.Write(p); err != nil {
			s.mu.Lock()
			if s.conn == conn {
				s.drop()
			}
			s.mu.Unlock()
			return
		}
	}
}
