package netreplay

import (
	"bytes"
	"encoding/binary"
	"errors"
	"os"
	"sync"
	"syscall"
	"time"

	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/fencing"
)

// socket is a packet socket on one interface. Its frames have a virtio header, so that offloads are kept.
type socket struct {
	file *os.File
	conn syscall.RawConn

	mu      sync.Mutex // held while reading
	buffer  []byte
	control [128]byte
}

// openSocket opens a socket with a receive buffer of size bytes, which the kernel doubles for its overhead. configure
// is called before the socket receives anything.
func openSocket(index, flags, size int, configure func(*socket) error) (*socket, error) {
	fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_CLOEXEC|flags, 0) // receives nothing until it is bound
	if err != nil {
		return nil, err
	}
	s := &socket{file: os.NewFile(uintptr(fd), "packet socket"), buffer: make([]byte, maxFrame)}
	if s.conn, err = s.file.SyscallConn(); err == nil {
		err = errors.Join(configure(s), s.enable(unix.SOL_SOCKET, unix.SO_TIMESTAMPNS),
			s.enable(unix.SOL_PACKET, unix.PACKET_VNET_HDR), s.enable(unix.SOL_PACKET, unix.PACKET_AUXDATA))
	}
	if unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, size) != nil { // in a user namespace
		err = errors.Join(err, unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUF, size))
	}
	if err == nil {
		err = unix.Bind(fd, &unix.SockaddrLinklayer{Protocol: unix.ETH_P_ALL << 8, Ifindex: index}) // network byte order
	}
	if err != nil {
		return nil, errors.Join(err, s.file.Close())
	}
	return s, nil
}

// with calls fn with the descriptor, unless the socket is closed.
func (s *socket) with(fn func(fd int) error) (err error) {
	closed := s.conn.Control(func(fd uintptr) { err = fn(int(fd)) })
	return errors.Join(closed, err)
}

func (s *socket) enable(level, option int) error {
	return s.with(func(fd int) error { return unix.SetsockoptInt(fd, level, option, 1) })
}

// attach sets the filter.
func (s *socket) attach(program []bpf.Instruction) error {
	raw, err := bpf.Assemble(program)
	if err != nil {
		return err
	}
	filter := make([]unix.SockFilter, len(raw))
	for i, r := range raw {
		filter[i] = unix.SockFilter{Code: r.Op, Jt: r.Jt, Jf: r.Jf, K: r.K}
	}
	return s.with(func(fd int) error {
		return unix.SetsockoptSockFprog(fd, unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]})
	})
}

// receive returns the oldest frame, or false if there is none. A frame that can't be used has no data. booted is from
// bootTime. The caller holds mu.
func (s *socket) receive(fd int, booted time.Time) (f frame, ok bool) {
	n, controlBytes, flags, _, err := unix.Recvmsg(fd, s.buffer, s.control[:], unix.MSG_DONTWAIT)
	if err == nil && flags&(unix.MSG_TRUNC|unix.MSG_CTRUNC) == 0 && n >= minFrame {
		f = decode(s.buffer[:n], s.control[:controlBytes], booted)
		f.at = min(f.at, time.Since(booted)) // the wall clock may have been set back
	}
	return f, err != unix.EAGAIN
}

// bootTime returns the wall-clock time of the boot, for converting the kernel's timestamps. It takes the latest of
// three readings, because preemption between the two clocks makes one too early.
func bootTime() (latest time.Time) {
	for range 3 {
		if t := time.Now().Add(-fencing.Boot()); t.After(latest) {
			latest = t
		}
	}
	return latest
}

// decode copies a frame, with the arrival time and VLAN tag from the kernel's control messages.
func decode(data, control []byte, booted time.Time) frame {
	const timespecSize, auxdataSize, tciAt, tpidAt = 16, 20, 16, 18
	f, native := frame{data: bytes.Clone(data)}, binary.NativeEndian
	for len(control) >= unix.SizeofCmsghdr {
		h, body, rest, err := unix.ParseOneSocketControlMessage(control)
		switch control = rest; {
		case err != nil:
			return f
		case h.Level == unix.SOL_SOCKET && h.Type == unix.SCM_TIMESTAMPNS && len(body) >= timespecSize:
			f.at = time.Unix(int64(native.Uint64(body)), int64(native.Uint64(body[8:]))).Sub(booted)
		case h.Level == unix.SOL_PACKET && h.Type == unix.PACKET_AUXDATA && len(body) >= auxdataSize && native.Uint32(body)&unix.TP_STATUS_VLAN_VALID != 0:
			f.restoreTag(native.Uint16(body[tpidAt:]), native.Uint16(body[tciAt:]))
		}
	}
	return f
}
