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

// gapAge is longer than a segment is merely reordered, or takes to be resent without a timeout.
const gapAge = 10 * time.Millisecond

// HasGap reports that packet loss is stalling a TCP connection: later data has arrived, and waits for a missing segment.
// A connection that is no socket may say so itself.
func HasGap(c net.Conn) bool {
	if own, ok := c.(interface{ HasGap() bool }); ok {
		return own.HasGap()
	}
	if i, ok := Info(c); !ok || i.Rcv_ooopack == 0 {
		return false
	}
	// Receive memory that is in use while nothing can be read belongs to the out-of-order queue. The last check rules out data that came in between.
	var readable int
	var memory uint64
	err := Do(c, func(fd int) (err error) {
		if readable, err = unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, 0); err == nil {
			memory, err = unix.GetsockoptUint64(fd, unix.SOL_SOCKET, unix.SO_MEMINFO)
		}
		return err
	})
	return err == nil && readable == 0 && uint32(memory) > 0 && !ReceivedWithin(c, gapAge)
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
