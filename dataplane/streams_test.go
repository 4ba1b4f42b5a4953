package dataplane

import (
	"context"
	"crypto/tls"
	"net"
	"testing"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/internal/portrange"
)

// founded is the directory and the identity of host "a", in a cluster of its own.
func founded(t *testing.T) (dir string, id *pki.Identity) {
	t.Helper()
	dir = t.TempDir()
	if _, _, err := pki.Found(dir, "a"); err != nil {
		t.Fatal(err)
	}
	id, err := pki.Load(dir)
	if err != nil {
		t.Fatal(err)
	}
	return dir, id
}

type callers chan string

func (c callers) Serve(conn net.Conn, host string) {
	conn.Close()
	c <- host
}

// Unauthenticated clients open far more connections than the limit, and send nothing on them. The peer still gets
// through.
func TestUnauthenticatedClientsKeepNoPeerOut(t *testing.T) {
	_, id := founded(t)
	called := make(callers)
	s, err := listenStreams("127.0.0.1:0", nil, portrange.Range{}, id, called, new(linkSockets), zap.NewNop())
	if err != nil {
		t.Fatal(err)
	}
	s.run()
	defer s.close()
	for range 3 * pendingHandshakes {
		c, err := net.Dial("tcp", s.listeners[0].Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	d := tls.Dialer{Config: id.ClientConfig("a", pki.ALPNStream)}
	c, err := d.DialContext(ctx, "tcp", s.listeners[0].Addr().String())
	if err != nil {
		t.Fatalf("the peer is kept out: %v", err)
	}
	defer c.Close()
	select {
	case host := <-called:
		if host != "a" {
			t.Errorf("%q called", host)
		}
	case <-ctx.Done():
		t.Error("the peer's stream was not accepted")
	}
}
