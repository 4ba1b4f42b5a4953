// Package socket queries and configures the kernel socket under a connection, even through TLS.
package socket

import (
	"fmt"
	"net"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// Do calls do with the descriptor of a connection or listener.
func Do(socket any, do func(fd int) error) error {
	if t, ok := socket.(interface{ NetConn() net.Conn }); ok { // TLS
		socket = t.NetConn()
	}
	s, ok := socket.(syscall.Conn)
	if !ok {
		return fmt.Errorf("%T has no descriptor", socket)
	}
	raw, err := s.SyscallConn()
	if err != nil {
		return err
	}
	if e := raw.Control(func(fd uintptr) { err = do(int(fd)) }); e != nil {
		return e
	}
	return err
}

// Info returns a connection's TCP_INFO. ok is false if it is closed or not TCP.
func Info(c net.Conn) (info *unix.TCPInfo, ok bool) {
	info = new(unix.TCPInfo)
	err := Do(c, func(fd int) error { return tcpInfo(fd, info) })
	return info, err == nil
}

// ReceivedWithin reports whether the kernel has received data on a TCP connection within d, whether or not it has been
// read.
func ReceivedWithin(c net.Conn, d time.Duration) bool {
	age, ok := SinceReceived(c)
	return ok && age < d
}

// SinceReceived returns the time since the kernel last received data on a TCP connection.
func SinceReceived(c net.Conn) (age time.Duration, ok bool) {
	i, ok := Info(c)
	return time.Duration(i.Last_data_recv) * time.Millisecond, ok
}

// Segments returns the number of data segments that a TCP connection has received, and how many of them were out of
// order. Both counters wrap around. A connection that is not a socket may provide its own Segments method.
func Segments(c net.Conn) (received, outOfOrder uint32, ok bool) {
	if own, ok := c.(interface{ Segments() (uint32, uint32) }); ok {
		received, outOfOrder = own.Segments()
		return received, outOfOrder, true
	}
	i, ok := Info(c)
	return i.Data_segs_in, i.Rcv_ooopack, ok
}

// ResetOnClose makes closing a TCP connection discard what the peer has not received yet.
func ResetOnClose(c net.Conn) error {
	return Do(c, func(fd int) error {
		return unix.SetsockoptLinger(fd, unix.SOL_SOCKET, unix.SO_LINGER, &unix.Linger{Onoff: 1})
	})
}

// smallBytes is what an empty socket always accepts. Linux grants each one 4 KiB even under memory pressure
// (tcp_wmem_schedule), including its own overhead.
const smallBytes = 2 << 10

// CanWriteNow reports whether a write of that size would not block, unless another write comes first. That is known
// only for a small write, once the peer has acknowledged all earlier data. A connection that is not a socket may
// provide an Empty method.
func CanWriteNow(c net.Conn, bytes int) bool {
	if bytes > smallBytes {
		return false
	}
	if own, ok := c.(interface{ Empty() bool }); ok {
		return own.Empty()
	}
	i, ok := Info(c)
	return ok && i.Unacked == 0 && i.Notsent_bytes == 0
}
