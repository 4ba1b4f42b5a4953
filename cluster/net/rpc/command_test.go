package rpc

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/http/httptrace"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/pollux-ha/pollux/cluster/pki"
)

// resetting is the server's end of a connection. While resets is positive, incoming data is answered with a TCP reset, as after a reboot.
type resetting struct {
	net.Conn
	resets *atomic.Int32
}

func (c resetting) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if n > 0 && c.resets.Add(-1) >= 0 {
		reset(c.Conn.(*memberConn))
		return 0, net.ErrClosed
	}
	return n, err
}

func reset(c *memberConn) {
	tcp := c.Conn.(*tls.Conn).NetConn().(*net.TCPConn)
	tcp.SetLinger(0)
	tcp.Close()
}

// commandRig is a client, and a server that counts the commands that it runs.
type commandRig struct {
	net.Listener
	client       *Client
	at           string
	resets, runs atomic.Int32
}

func (r *commandRig) Accept() (net.Conn, error) {
	c, err := r.Listener.Accept()
	if err != nil {
		return nil, err
	}
	m := c.(*memberConn)
	return &memberConn{Conn: resetting{m, &r.resets}, peer: m.peer, port: m.port}, nil
}

// newCommandRig starts with that many connections in the client's pool.
func newCommandRig(t *testing.T, pooled int) *commandRig {
	s := open(t, "a")
	r := &commandRig{Listener: s.port.RPC(), client: NewClient(s.member(t, "b")), at: At("a", s.port.Addr().String())}
	var arrived, answered sync.WaitGroup
	arrived.Add(pooled)
	server := s.port.serve(r, map[string]Handler{
		"barrier": func(context.Context, pki.Peer, []byte) (any, error) {
			arrived.Done()
			arrived.Wait()
			return 0, nil
		},
		"order": func(context.Context, pki.Peer, []byte) (any, error) { return r.runs.Add(1), nil },
		"crash": func(context.Context, pki.Peer, []byte) (any, error) {
			r.runs.Add(1)
			for _, c := range s.port.memberConns() {
				reset(c)
			}
			return 0, nil
		},
	})
	t.Cleanup(func() {
		r.client.Close()
		server.Close()
	})
	for range pooled {
		answered.Go(func() {
			if err := r.client.Query(t.Context(), r.at, "barrier", nil, new(int)); err != nil {
				t.Error(err)
			}
		})
	}
	answered.Wait()
	return r
}

func TestCommandSurvivesDeadConnections(t *testing.T) {
	for name, pooled := range map[string]int{"a new one": 0, "a pooled one": 1, "the whole pool": maxIdleConns} {
		t.Run(name, func(t *testing.T) {
			r := newCommandRig(t, pooled)
			r.resets.Store(int32(max(pooled, 1)))
			if err := r.client.Command(t.Context(), r.at, "order", 7, new(int)); err != nil || r.runs.Load() != 1 {
				t.Errorf("the command ran %d times: %v", r.runs.Load(), err)
			}
		})
	}
}

func TestCommandIsNeverRepeatedOnceDelivered(t *testing.T) {
	r := newCommandRig(t, maxIdleConns)
	if err := r.client.Command(t.Context(), r.at, "crash", 7, new(int)); err == nil || errors.Is(err, ErrNotSent) || r.runs.Load() != 1 {
		t.Errorf("the command ran %d times: %v; want once, with an unknown outcome", r.runs.Load(), err)
	}
}

func TestCommandReportsNonDelivery(t *testing.T) {
	r := newCommandRig(t, 1)
	r.resets.Store(1000)
	if err := r.client.Command(t.Context(), r.at, "order", 7, new(int)); !errors.Is(err, ErrNotSent) || r.runs.Load() != 0 {
		t.Errorf("the command ran %d times: %v; want ErrNotSent", r.runs.Load(), err)
	}
}

func TestCommandToAMemberThatHangs(t *testing.T) {
	s := open(t, "a") // accepts connections, and serves none
	c := NewClient(s.member(t, "b"))
	defer c.Close()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{WroteHeaders: cancel})
	if err := c.Command(ctx, At("a", s.port.Addr().String()), "order", 7, new(int)); !errors.Is(err, ErrNotSent) || !errors.Is(err, context.Canceled) {
		t.Errorf("%v; want ErrNotSent and context.Canceled", err)
	}
}

// A server refuses a revoked member without asking for the body, on a pooled connection and on a new one.
func TestCommandGetsAnEarlyRejection(t *testing.T) {
	s := open(t, "a")
	defer s.port.Serve(map[string]Handler{"order": func(context.Context, pki.Peer, []byte) (any, error) { return 0, nil }}).Close()
	b := s.member(t, "b")
	c, at := NewClient(b), At("a", s.port.Addr().String())
	defer c.Close()
	if err := errors.Join(c.Command(t.Context(), at, "order", 7, new(int)), pki.StoreRevoked(s.Dir, []string{b.Serial()})); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		err := c.Command(t.Context(), at, "order", 7, new(int))
		if e, ok := errors.AsType[*RPCError](err); !ok || e.Code != CodeRevoked {
			t.Errorf("%v; want %s", err, CodeRevoked)
		}
		c.Forget("a")
	}
}

func TestAWithdrawnBodyIsNeverRead(t *testing.T) {
	b := &heldBody{data: strings.NewReader("order")}
	b.withdraw()
	if n, err := b.Read(make([]byte, 1)); n != 0 || err == nil {
		t.Errorf("read %d bytes, %v", n, err)
	}
}
