// Package socket asks the kernel about the socket under a connection, be there TLS in between.
package socket

import (
	"fmt"
	"net"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// Do does something with the descriptor of a connection or a listener.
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

// Info says how a TCP connection does; false: it is none, or closed.
func Info(c net.Conn) (info *unix.TCPInfo, ok bool) {
	info = new(unix.TCPInfo)
	err := Do(c, func(fd int) error { return tcpInfo(fd, info) })
	return info, err == nil
}

// ReceivedWithin reports that the kernel has lately received data on a TCP connection, whether or not it has been read.
func ReceivedWithin(c net.Conn, d time.Duration) bool {
	age, ok := SinceReceived(c)
	return ok && age < d
}

// SinceReceived is how long ago that was.
func SinceReceived(c net.Conn) (age time.Duration, ok bool) {
	i, ok := Info(c)
	return time.Duration(i.Last_data_recv) * time.Millisecond, ok
}

// Segments counts the data segments that a TCP connection has received, and those of them that arrived while an earlier one was missing.
// Both counters wrap around. A connection that is no socket may count them itself.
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

// smallBytes is what an empty socket always takes. Linux grants each one 4 KiB even when it is short of memory (tcp_wmem_schedule), and counts its own
// records in that.
const smallBytes = 2 << 10

// Takes reports that a write of so many bytes does not wait, unless another one comes first. That is known of a small one, when the peer's host has
// acknowledged all before it. A connection that is no socket may say so itself.
func Takes(c net.Conn, bytes int) bool {
	if bytes > smallBytes {
		return false
	}
	if own, ok := c.(interface{ Empty() bool }); ok {
		return own.Empty()
	}
	i, ok := Info(c)
	return ok && i.Unacked == 0 && i.Notsent_bytes == 0
}
