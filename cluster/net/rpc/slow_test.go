package rpc

import (
	"context"
	"errors"
	"net"
	"net/http/httptrace"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pollux-ha/pollux/cluster/pki"
)

// slowWay has connections on which no handshake gets anywhere until it is freed.
type slowWay struct {
	freed         chan struct{}
	begun         atomic.Int32  // handshakes
	made, dropped chan struct{} // connections; those that were closed without a handshake
}

func newSlowWay() *slowWay {
	return &slowWay{freed: make(chan struct{}), made: make(chan struct{}, 100), dropped: make(chan struct{}, 100)}
}

func (w *slowWay) dial(ctx context.Context, address string) (net.Conn, error) {
	c, err := DialMSS(context.WithoutCancel(ctx), address, 0) // however busy this machine is
	w.made <- struct{}{}
	return &slowConn{Conn: c, way: w}, err
}

type slowConn struct {
	net.Conn
	way   *slowWay
	first sync.Once
}

func (c *slowConn) Write(b []byte) (int, error) {
	c.first.Do(func() { c.way.begun.Add(1) })
	<-c.way.freed
	return c.Conn.Write(b)
}

func (c *slowConn) Close() error {
	c.first.Do(func() { c.way.dropped <- struct{}{} })
	return c.Conn.Close()
}

// Raft's timeout is shorter than a handshake takes on a busy host. It still gets its connection, at the cost of one
// handshake.
func TestRaftGetsASlowHandshake(t *testing.T) {
	s, way := open(t, "a"), newSlowWay()
	streams := (&Port{id: s.member(t, "b"), DialVia: way.dial, raft: newQueue(nil)}).Raft(limit)
	defer streams.Close()
	a := raft.ServerAddress(At("a", s.port.Addr().String()))
	for range 5 {
		if _, err := streams.Dial(a, time.Millisecond); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("while the handshake stands still: %v", err)
		}
	}
	close(way.freed)
	first, err := streams.Dial(a, limit)
	if err != nil {
		t.Fatal(err)
	}
	defer first.Close()
	if n := way.begun.Load(); n != 1 {
		t.Errorf("%d handshakes for one connection", n)
	}
	second, err := streams.Dial(a, limit)
	if err != nil || second == first {
		t.Fatalf("the next one gets the same connection, or none: %v", err)
	}
	second.Close()
}

// Calls that are given up while a member is slow leave no handshakes behind for it to work through.
func TestCallsThatAreGivenUpCostFewHandshakes(t *testing.T) {
	s, way := open(t, "a"), newSlowWay()
	server := s.port.Serve(map[string]Handler{"ask": func(context.Context, pki.Peer, []byte) (any, error) { return 1, nil }})
	defer server.Close()
	c := NewClient(s.member(t, "b"))
	defer c.Close()
	c.DialVia = way.dial
	ask := func(ctx context.Context) error {
		return c.Query(ctx, At("a", s.port.Addr().String()), "ask", nil, new(int))
	}

	const calls = 20
	ctx, giveUp := context.WithCancel(t.Context())
	var all sync.WaitGroup
	for range calls {
		all.Go(func() {
			if err := ask(ctx); !errors.Is(err, ErrNotSent) {
				t.Errorf("a call without a connection: %v", err)
			}
		})
		<-way.made
	}
	giveUp()
	all.Wait()
	for i, late := 0, time.After(limit); i < calls-maxHandshakesPerAddress; i++ {
		select {
		case <-way.dropped:
		case <-late:
			t.Errorf("%d handshakes have begun for %d calls", way.begun.Load(), calls)
			i = calls
		}
	}
	close(way.freed)
	if err := ask(t.Context()); err != nil {
		t.Error(err)
	}
}

// due is a context whose deadline is triggered by the test.
type due struct{ context.Context }

func (d due) Err() error {
	if d.Context.Err() != nil {
		return context.DeadlineExceeded
	}
	return nil
}

// A member that answers too late is called on the same connection the next time, and its late answer is discarded.
func TestALateAnswerKeepsItsConnection(t *testing.T) {
	s, way := open(t, "a"), newSlowWay()
	close(way.freed)
	ctx, timeIsUp := context.WithCancel(t.Context())
	defer timeIsUp()
	var asked atomic.Int32
	givenUp, kept := make(chan struct{}), make(chan error, 1)
	server := s.port.Serve(map[string]Handler{"ask": func(context.Context, pki.Peer, []byte) (any, error) {
		timeIsUp()
		<-givenUp
		return asked.Add(1), nil
	}})
	defer server.Close()
	c, at := NewClient(s.member(t, "b")), At("a", s.port.Addr().String())
	defer c.Close()
	c.DialVia = way.dial

	var late, next int
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{PutIdleConn: func(err error) { kept <- err }})
	if err := c.Query(due{ctx}, at, "ask", nil, &late); !errors.Is(err, context.DeadlineExceeded) || errors.Is(err, ErrNotSent) {
		t.Errorf("while the member is busy: %v", err)
	}
	close(givenUp)
	select {
	case <-kept:
	case <-time.After(limit):
		t.Fatal("the connection is not kept")
	}
	if err := c.Query(t.Context(), at, "ask", nil, &next); err != nil || late != 0 || next != 2 || way.begun.Load() != 1 {
		t.Errorf("answers %d and %d after %d handshakes, want 0 and 2 after 1: %v", late, next, way.begun.Load(), err)
	}
}
