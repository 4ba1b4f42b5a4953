package rpc

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"testing"

	"github.com/pollux-ha/pollux/cluster/pki"
)

// mortal is a connection whose other end has lost power and is up again: it resets what it does not know.
type mortal struct {
	net.Conn
	dead *atomic.Bool
}

func (m mortal) Write(b []byte) (int, error) {
	if m.dead.Load() {
		_ = m.Conn.Close() // the waiting caller gets an error
		return len(b), nil
	}
	return m.Conn.Write(b)
}

// A member has started anew, and all connections that were kept to it are dead.
func TestAMemberThatHasStartedAnew(t *testing.T) {
	s := open(t, "a")
	calls := atomic.Int32{}
	server := s.port.Serve(map[string]Handler{"who": func(context.Context, pki.Peer, []byte) (any, error) {
		calls.Add(1)
		return "a", nil
	}})
	defer server.Close()
	c := NewClient(s.member(t, "b"))
	defer c.Close()
	var newest *atomic.Bool // of the connection that was made last
	c.DialVia = func(ctx context.Context, address string) (net.Conn, error) {
		conn, err := DialMSS(ctx, address, 0)
		newest = &atomic.Bool{}
		return mortal{conn, newest}, err
	}
	at, got := At("a", s.port.Addr().String()), ""
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	must(c.Call(t.Context(), at, "who", 7, &got))

	newest.Store(true)
	must(c.Query(t.Context(), at, "who", 7, &got)) // a question is put again

	// A command is not retried, since it may have been executed. Its outcome is unknown.
	newest.Store(true)
	if err := c.Call(t.Context(), at, "who", 7, &got); err == nil || errors.Is(err, ErrNotSent) {
		t.Errorf("a command on a dead connection: %v", err)
	}

	must(c.Call(t.Context(), at, "who", 7, &got))
	newest.Store(true)
	c.Forget("another")
	c.Forget("a")
	must(c.Call(t.Context(), at, "who", 7, &got))
	if n := calls.Load(); n != 4 {
		t.Errorf("%d calls have arrived, 4 expected", n)
	}
}
