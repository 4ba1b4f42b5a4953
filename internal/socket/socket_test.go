package socket

import (
	"crypto/tls"
	"errors"
	"net"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// unread is a connection whose other end reads nothing.
func unread(t *testing.T) *net.TCPConn {
	t.Helper()
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	c, err := net.DialTCP("tcp", nil, l.Addr().(*net.TCPAddr))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

// writeNow writes what the kernel takes without waiting.
func writeNow(c net.Conn, bytes int) (n int, err error) {
	err = Do(c, func(fd int) (err error) {
		n, err = unix.Write(fd, make([]byte, bytes))
		return err
	})
	return n, err
}

func TestWhatASocketTakesIsWrittenWithoutWaiting(t *testing.T) {
	c := unread(t)
	if err := c.SetWriteBuffer(1); err != nil { // the least that Linux gives
		t.Fatal(err)
	}
	if !CanWriteNow(c, smallBytes) || !CanWriteNow(tls.Client(c, nil), smallBytes) {
		t.Fatal("a new connection takes nothing")
	}
	for {
		if CanWriteNow(c, smallBytes) {
			if n, err := writeNow(c, smallBytes); n != smallBytes {
				t.Fatalf("it was reported to take %d bytes, and took %d: %v", smallBytes, n, err)
			}
			continue
		}
		i, ok := Info(c)
		if !ok {
			t.Fatal("the kernel reports nothing about the connection")
		}
		if i.Snd_wnd < smallBytes && !CanWriteNow(c, smallBytes) { // the peer's window has closed
			return
		}
		time.Sleep(time.Millisecond) // a poll, for the peer's acknowledgement
	}
}

func TestWhereAWriteMayWait(t *testing.T) {
	full, closed := unread(t), unread(t)
	closed.Close()
	for err := error(nil); !errors.Is(err, unix.EAGAIN); {
		if _, err = writeNow(full, 1<<20); err != nil && !errors.Is(err, unix.EAGAIN) {
			t.Fatal(err)
		}
	}
	pipe, other := net.Pipe()
	defer pipe.Close()
	defer other.Close()
	for what, takes := range map[string]bool{
		"a large message": CanWriteNow(unread(t), smallBytes+1), "a full socket": CanWriteNow(full, 1), "a closed one": CanWriteNow(closed, 1), "no socket": CanWriteNow(pipe, 1),
	} {
		if takes {
			t.Errorf("%s: reported as not blocking", what)
		}
	}
}
