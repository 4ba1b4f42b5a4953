package netreplay

import (
	"bytes"
	"encoding/binary"
	"errors"
	"os"
	"slices"
	"sync"
	"syscall"
	"time"

	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/fencing"
)

// Other guests on this host send frames to the primary all the time. To bound the cost, a port reads at most one batch
// per readInterval, and the kernel drops the copies that don't fit into the socket.
const (
	readInterval = 20 * time.Millisecond
	socketBytes  = 512 << 10 // the kernel doubles it for its overhead
	batchFrames  = 2048      // more than the socket holds
)

// portID has the interface indexes of a bridge port and its bridge.
type portID struct{ index, bridge int }

// port captures what a bridge port receives for some addresses, before tc and netfilter see it.
type port struct {
	file *os.File
	conn syscall.RawConn
	macs []address // in the filter, sorted

	mu      sync.Mutex
	queue   queue
	buffer  []byte
	control [128]byte
}

func openPort(index int, macs []address) (*port, error) {
	fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0) // receives nothing until it is bound
	if err != nil {
		return nil, err
	}
	p := &port{file: os.NewFile(uintptr(fd), "packet socket"), buffer: make([]byte, maxFrame)}
	if p.conn, err = p.file.SyscallConn(); err == nil {
		err = errors.Join(p.setFilter(macs), unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_TIMESTAMPNS, 1))
	}
	for _, option := range []int{unix.PACKET_VNET_HDR, unix.PACKET_AUXDATA, unix.PACKET_IGNORE_OUTGOING} {
		err = errors.Join(err, unix.SetsockoptInt(fd, unix.SOL_PACKET, option, 1))
	}
	if unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, socketBytes) != nil { // in a user namespace
		err = errors.Join(err, unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUF, socketBytes))
	}
	if err == nil {
		err = unix.Bind(fd, &unix.SockaddrLinklayer{Protocol: unix.ETH_P_ALL << 8, Ifindex: index}) // network byte order
	}
	if err != nil {
		return nil, errors.Join(err, p.file.Close())
	}
	return p, nil
}

// setFilter selects frames by the last four bytes of their destination. It skips those with a firewall mark, which a
// copy would lack.
func (p *port) setFilter(macs []address) error {
	macs = slices.SortedFunc(slices.Values(macs), func(a, b address) int { return bytes.Compare(a[:], b[:]) })
	if slices.Equal(macs, p.macs) {
		return nil
	}
	skip, keep := bpf.RetConstant{}, bpf.RetConstant{Val: maxFrame}
	program := []bpf.Instruction{bpf.LoadExtension{Num: bpf.ExtMark}, bpf.JumpIf{Cond: bpf.JumpEqual, SkipTrue: 1}, skip, bpf.LoadAbsolute{Off: 2, Size: 4}}
	for _, mac := range macs {
		program = append(program, bpf.JumpIf{Cond: bpf.JumpEqual, Val: binary.BigEndian.Uint32(mac[2:]), SkipFalse: 1}, keep)
	}
	raw, err := bpf.Assemble(append(program, skip))
	if err != nil {
		return err
	}
	filter := make([]unix.SockFilter, len(raw))
	for i, r := range raw {
		filter[i] = unix.SockFilter{Code: r.Op, Jt: r.Jt, Jf: r.Jf, K: r.K}
	}
	p.macs = macs
	closed := p.conn.Control(func(fd uintptr) {
		err = unix.SetsockoptSockFprog(int(fd), unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]})
	})
	return errors.Join(closed, err)
}

// run reads until the file is closed.
func (p *port) run() {
	for {
		// The poller can fail on a pending socket error, such as a port that went down. Reading clears that.
		if p.conn.Read(p.read) != nil && p.flush() != nil {
			return
		}
		time.Sleep(readInterval)
	}
}

func (p *port) flush() error { return p.conn.Control(func(fd uintptr) { p.read(fd) }) }

// read queues a batch of frames. It returns false if the socket was empty.
func (p *port) read(fd uintptr) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	booted := bootTime()
	for i, total := 0, 0; i < batchFrames && total < maxBytes; i++ {
		n, controlBytes, flags, _, err := unix.Recvmsg(int(fd), p.buffer, p.control[:], 0)
		if err == unix.EAGAIN {
			return i > 0
		}
		if err == nil && flags&(unix.MSG_TRUNC|unix.MSG_CTRUNC) == 0 && n >= minFrame {
			f := decode(p.buffer[:n], p.control[:controlBytes], booted)
			f.at = min(f.at, time.Since(booted)) // the wall clock may have been set back
			p.queue.add(f)
			total += n
		}
	}
	return true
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

func (p *port) expire(now time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.queue.trim(now)
}

// take removes and returns all frames that have arrived for an address.
func (p *port) take(mac address) []frame {
	if p.flush() != nil {
		return nil // the port has left its bridge
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.queue.trim(fencing.Boot())
	return p.queue.take(mac)
}
