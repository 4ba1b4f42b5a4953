package socket

import (
	"bytes"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http/httptest"
	"testing"

	"golang.org/x/net/nettest"
	"golang.org/x/sys/unix"
)

// directPair returns both ends of a connection.
func directPair(t *testing.T) (near, far *Direct) {
	t.Helper()
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	direct := func(c *net.TCPConn, err error) (d *Direct) {
		if err == nil {
			d, err = NewDirect(c)
		}
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { d.Close() })
		return d
	}
	return direct(net.DialTCP("tcp", nil, l.Addr().(*net.TCPAddr))), direct(l.AcceptTCP())
}

func TestDirectIsAConnection(t *testing.T) {
	nettest.TestConn(t, func() (a, b net.Conn, stop func(), err error) {
		a, b = directPair(t)
		return a, b, func() { a.Close(); b.Close() }, nil
	})
}

// The primary distinguishes a broken connection from a faulty replica by the kind of error.
func TestDirectFailsAsTheNetworkDoes(t *testing.T) {
	near, far := directPair(t)
	if err := errors.Join(far.SetLinger(0), far.Close()); err != nil {
		t.Fatal(err)
	}
	for _, test := range []struct {
		call func([]byte) (int, error)
		op   string
		want error
	}{{near.Read, "read", unix.ECONNRESET}, {near.Write, "write", unix.EPIPE}, {far.Read, "read", net.ErrClosed}} {
		n, err := test.call(make([]byte, 1))
		if failed, ok := errors.AsType[*net.OpError](err); n != 0 || !ok || failed.Op != test.op || !errors.Is(err, test.want) {
			t.Errorf("%s: %d bytes and %v, want %v", test.op, n, err, test.want)
		}
	}
}

// Whatever its length, a batched write leaves nothing behind.
func TestWriteBatched(t *testing.T) {
	certificates := httptest.NewTLSServer(nil)
	certificates.Close()
	near, far := directPair(t)
	wrapped := struct{ *Direct }{near} // as the replication links are
	from, to := tls.Client(wrapped, &tls.Config{InsecureSkipVerify: true}), tls.Server(far, certificates.TLS)
	received := make(chan []byte, 1)
	go func() {
		all, _ := io.ReadAll(to) // an error shortens it
		received <- all
	}()
	if err := from.Handshake(); err != nil {
		t.Fatal(err)
	}
	var sent []byte
	for i, size := range []int{1, tlsRecordBytes + 1, 3 * tlsRecordBytes, directBytes - tlsRecordBytes + 1, 1 << 20} {
		p := bytes.Repeat([]byte{byte(i)}, size)
		if n, err := WriteBatched(from, p); n != size || err != nil || len(near.batch)+near.batchBytes > 0 {
			t.Fatalf("%d of %d bytes written, %d held back: %v", n, size, len(near.batch), err)
		}
		sent = append(sent, p...)
	}
	if err := from.CloseWrite(); err != nil || !bytes.Equal(<-received, sent) || cap(near.batch) < 3*tlsRecordBytes {
		t.Errorf("other bytes arrived, or none were batched: %v", err)
	}
}
