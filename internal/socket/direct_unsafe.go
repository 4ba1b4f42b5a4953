package socket

import (
	"crypto/tls"
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Direct is a TCP connection that reads and writes with raw system calls, which bypass Go's scheduler. None of them
// blocks. In an otherwise idle process, an ordinary system call wakes the runtime's monitor thread, which then polls
// every 20 µs; for a heartbeat or a small checkpoint that costs as much as the message. Waiting, deadlines and Close
// are those of net.TCPConn.
type Direct struct {
	*net.TCPConn
	raw     syscall.RawConn
	in, out transfer

	// Write collects batch until it has batchBytes. Both are guarded by out.
	batch      []byte
	batchBytes int
}

// directBytes bounds one call, during which the garbage collector can't stop the caller.
const directBytes = 144 << 10

// tlsRecordBytes is the most plaintext in one record.
const tlsRecordBytes = 16 << 10

// transfer is the call in progress in one direction. It is reused to avoid allocations.
type transfer struct {
	sync.Mutex
	trap uintptr
	try  func(fd uintptr) bool // the attempt method, bound once

	p     []byte
	n     uintptr
	errno unix.Errno
}

// NewDirect wraps a connection, and takes ownership of it.
func NewDirect(c *net.TCPConn) (*Direct, error) {
	raw, err := c.SyscallConn()
	if err != nil {
		return nil, err
	}
	d := &Direct{TCPConn: c, raw: raw}
	d.in.trap, d.in.try = unix.SYS_READ, d.in.attempt
	d.out.trap, d.out.try = unix.SYS_WRITE, d.out.attempt
	return d, nil
}

// attempt makes the system call. It returns false if the socket is not ready.
func (t *transfer) attempt(fd uintptr) bool {
	for {
		t.n, _, t.errno = unix.RawSyscall(t.trap, fd, uintptr(unsafe.Pointer(&t.p[0])), uintptr(min(len(t.p), directBytes)))
		if t.errno != unix.EINTR {
			return t.errno != unix.EAGAIN
		}
	}
}

// move transfers a part of p, which must not be empty, once the socket is ready. Its errors have the form of package
// net's.
func (d *Direct) move(op string, t *transfer, whenReady func(func(fd uintptr) bool) error, p []byte) (int, error) {
	t.p = p
	err := whenReady(t.try)
	t.p = nil
	if failed, ok := errors.AsType[*net.OpError](err); ok {
		failed.Op = op
	}
	switch {
	case err != nil:
		return 0, err
	case t.errno != 0:
		return 0, &net.OpError{Op: op, Net: "tcp", Source: d.LocalAddr(), Addr: d.RemoteAddr(), Err: os.NewSyscallError(op, t.errno)}
	}
	return int(t.n), nil
}

// Read implements net.Conn.
func (d *Direct) Read(p []byte) (int, error) {
	if len(p) == 0 {
		return 0, nil
	}
	d.in.Lock()
	defer d.in.Unlock()
	n, err := d.move("read", &d.in, d.raw.Read, p)
	if n == 0 && err == nil {
		return 0, io.EOF
	}
	return n, err
}

// Write implements net.Conn.
func (d *Direct) Write(p []byte) (int, error) {
	d.out.Lock()
	defer d.out.Unlock()
	if d.batchBytes == 0 {
		return d.write(p)
	}
	if d.batch = append(d.batch, p...); len(d.batch) >= d.batchBytes {
		_, err := d.write(d.batch)
		if d.batch, d.batchBytes = d.batch[:0], 0; err != nil {
			return 0, err
		}
	}
	return len(p), nil
}

// batcher is a Direct, or a connection that embeds one.
type batcher interface{ beginBatch(bytes int) }

func (d *Direct) beginBatch(bytes int) {
	d.out.Lock()
	defer d.out.Unlock()
	d.batchBytes = bytes
}

// WriteBatched writes to a TLS connection over a Direct with one system call for several records, and to any other
// connection as usual. The last record flushes the batch, since ciphertext is longer than plaintext. So it only ever
// blocks inside of the TLS connection's Write, which Close interrupts.
func WriteBatched(conn net.Conn, p []byte) (written int, err error) {
	var d batcher
	if t, ok := conn.(*tls.Conn); ok && len(p) > tlsRecordBytes {
		d, _ = t.NetConn().(batcher)
	}
	if d == nil {
		return conn.Write(p)
	}
	for written < len(p) && err == nil {
		n := min(len(p)-written, directBytes-tlsRecordBytes)
		d.beginBatch(n)
		n, err = conn.Write(p[written:][:n])
		written += n
	}
	return written, err
}

func (d *Direct) write(p []byte) (written int, err error) {
	for written < len(p) && err == nil {
		var n int
		n, err = d.move("write", &d.out, d.raw.Write, p[written:])
		written += n
	}
	return written, err
}

// tcpInfo is unix.GetsockoptTCPInfo with a raw system call, as in Direct, because it runs with each heartbeat.
func tcpInfo(fd int, info *unix.TCPInfo) error {
	size := uint32(unix.SizeofTCPInfo)
	_, _, errno := unix.RawSyscall6(unix.SYS_GETSOCKOPT, uintptr(fd), unix.IPPROTO_TCP, unix.TCP_INFO, uintptr(unsafe.Pointer(info)), uintptr(unsafe.Pointer(&size)), 0)
	if errno != 0 {
		return errno
	}
	return nil
}
