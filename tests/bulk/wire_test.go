package bulk

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/internal/socket"
)

// wire is TLS 1.3 over loopback, on socket.Direct as in the product.
type wire struct {
	net.Listener
	config *tls.Config
	bytes  atomic.Int64
	rate   int64 // bytes a second; 0: unlimited

	mu    sync.Mutex
	free  time.Time  // when the link has sent what it was given
	conns []*counted // in the order of dialing

	dials    atomic.Int64
	maxConns atomic.Int64 // further ones are refused; 0: no limit
}

// counted is the primary's end. It waits as a link of wire.rate would make it.
type counted struct {
	*socket.Direct
	w     *wire
	bytes atomic.Int64
	mute  atomic.Bool // what is written vanishes
}

func (c *counted) Write(p []byte) (int, error) {
	if c.bytes.Add(int64(len(p))); c.mute.Load() {
		return len(p), nil
	}
	if c.w.bytes.Add(int64(len(p))); c.w.rate > 0 {
		c.w.mu.Lock()
		if idle := time.Now().Add(-2 * time.Millisecond); c.w.free.Before(idle) { // timers are late by up to that
			c.w.free = idle
		}
		c.w.free = c.w.free.Add(time.Duration(len(p)) * time.Second / time.Duration(c.w.rate))
		wait := time.Until(c.w.free)
		c.w.mu.Unlock()
		time.Sleep(wait)
	}
	return c.Direct.Write(p)
}

func newWire(t testing.TB, serve func(net.Conn)) *wire {
	public, key, _ := ed25519.GenerateKey(nil)
	template := &x509.Certificate{DNSNames: []string{"b"}, NotAfter: time.Now().Add(time.Hour)}
	der, roots := must(x509.CreateCertificate(rand.Reader, template, template, public, key)), x509.NewCertPool()
	roots.AddCert(must(x509.ParseCertificate(der)))
	var plain net.ListenConfig
	plain.SetMultipathTCP(false)
	w := &wire{Listener: must(plain.Listen(t.Context(), "tcp", "127.0.0.1:0")), config: &tls.Config{
		Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key}}, RootCAs: roots, ServerName: "b", MinVersion: tls.VersionTLS13,
	}}
	t.Cleanup(func() { w.Close() })
	go func() {
		for c, err := w.Accept(); err == nil; c, err = w.Accept() {
			go serve(tls.Server(must(socket.NewDirect(c.(*net.TCPConn))), w.config))
		}
	}()
	return w
}

func (w *wire) dial() (net.Conn, error) {
	if n, most := w.dials.Add(1), w.maxConns.Load(); most > 0 && n > most {
		return nil, syscall.ECONNREFUSED
	}
	c, err := net.Dial("tcp", w.Addr().String())
	if err != nil {
		return nil, err
	}
	conn := &counted{Direct: must(socket.NewDirect(c.(*net.TCPConn))), w: w}
	w.mu.Lock()
	w.conns = append(w.conns, conn)
	w.mu.Unlock()
	t := tls.Client(conn, w.config)
	return t, t.Handshake()
}

// conn returns the connection that was dialed after i others, or nil.
func (w *wire) conn(i int) *counted {
	w.mu.Lock()
	defer w.mu.Unlock()
	if i >= len(w.conns) {
		return nil
	}
	return w.conns[i]
}
