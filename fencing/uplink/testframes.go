package uplink

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math/bits"
	"net"
	"slices"

	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"
)

const (
	testEtherType  = 0x88b5 // IEEE 802 local experimental
	headerBytes    = 14
	testFrameBytes = 64
	// The kernel charges a socket up to a page for each frame, and drops what does not fit.
	testBufferBytes = 8 << 20
	samplerFrames   = 16 // more than the smallest buffer holds
	drainFrames     = 1 << 15
)

// Token is the payload of a test frame. The receiver chooses it at random, so guests can't forge the frame.
type Token uint64

// Frame is a received test frame.
type Frame struct {
	Lane
	Token Token
}

// Socket is a packet socket that never blocks. It is not safe for concurrent use.
type Socket struct{ fd, port int }

var (
	dropFrame = bpf.RetConstant{}
	keepFrame = bpf.RetConstant{Val: testFrameBytes}
	loadType  = bpf.LoadAbsolute{Off: 12, Size: 2}
)

// OpenSender opens a socket for Send. It also consumes the test frames that reach the host, which the kernel would
// count as dropped.
func OpenSender() (*Socket, error) { return openSocket(0, testEtherType, testBufferBytes, dropFrame) }

// OpenReceiver captures the test frames that arrive on an uplink.
func OpenReceiver(port int) (*Socket, error) {
	return openSocket(port, unix.ETH_P_ALL, testBufferBytes, loadType, bpf.JumpIf{Val: testEtherType, SkipTrue: 1}, dropFrame, keepFrame)
}

// OpenSampler captures a few of the other frames that arrive on a lane. It ignores the multicast addresses of switch
// protocols.
func OpenSampler(lane Lane) (*Socket, error) {
	return openSocket(lane.Port, unix.ETH_P_ALL, 0,
		bpf.LoadExtension{Num: bpf.ExtVLANTagPresent}, bpf.JumpIf{Val: 0, SkipTrue: 2},
		bpf.LoadExtension{Num: bpf.ExtVLANTag}, bpf.ALUOpConstant{Op: bpf.ALUOpAnd, Val: 0xfff},
		bpf.JumpIf{Val: uint32(lane.Tag), SkipTrue: 1}, dropFrame,
		loadType, bpf.JumpIf{Val: testEtherType, SkipFalse: 1}, dropFrame,
		bpf.LoadAbsolute{Size: 1}, bpf.JumpIf{Val: 0x01, SkipFalse: 1}, dropFrame,
		keepFrame)
}

func openSocket(port int, protocol uint16, buffer int, program ...bpf.Instruction) (*Socket, error) {
	raw, err := bpf.Assemble(program)
	if err != nil {
		return nil, err
	}
	filter := make([]unix.SockFilter, len(raw))
	for i, r := range raw {
		filter[i] = unix.SockFilter{Code: r.Op, Jt: r.Jt, Jf: r.Jf, K: r.K}
	}
	fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0) // receives nothing until it is bound
	if err != nil {
		return nil, fmt.Errorf("open a packet socket: %w", err)
	}
	for forced, limited := range map[int]int{unix.SO_RCVBUFFORCE: unix.SO_RCVBUF, unix.SO_SNDBUFFORCE: unix.SO_SNDBUF} {
		if unix.SetsockoptInt(fd, unix.SOL_SOCKET, forced, buffer) != nil { // in a user namespace
			err = errors.Join(err, unix.SetsockoptInt(fd, unix.SOL_SOCKET, limited, buffer))
		}
	}
	err = errors.Join(err,
		unix.SetsockoptSockFprog(fd, unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}),
		unix.SetsockoptInt(fd, unix.SOL_PACKET, unix.PACKET_AUXDATA, 1),
		unix.SetsockoptInt(fd, unix.SOL_PACKET, unix.PACKET_IGNORE_OUTGOING, 1),
		unix.Bind(fd, &unix.SockaddrLinklayer{Protocol: bits.ReverseBytes16(protocol), Ifindex: port}))
	if err != nil {
		return nil, errors.Join(fmt.Errorf("set up a packet socket: %w", err), unix.Close(fd))
	}
	return &Socket{fd, port}, nil
}

// Close closes the socket.
func (s *Socket) Close() error { return unix.Close(s.fd) }

// Send sends a test frame to a unicast address, on each uplink of a path.
func (s *Socket) Send(p Path, to net.HardwareAddr, token Token) (err error) {
	if len(to) != 6 || to[0]&1 != 0 {
		return fmt.Errorf("%q is not a unicast MAC address", to)
	}
	be := binary.BigEndian
	for _, lane := range p.Out {
		f := slices.Concat(to, p.MAC)
		if lane.Tag != 0 {
			f = be.AppendUint32(f, unix.ETH_P_8021Q<<16|uint32(lane.Tag))
		}
		f = be.AppendUint64(be.AppendUint16(f, testEtherType), uint64(token))
		f = append(f, make([]byte, testFrameBytes-len(f))...)
		err = errors.Join(err, unix.Sendto(s.fd, f, 0, &unix.SockaddrLinklayer{Protocol: binary.NativeEndian.Uint16(f[12:]), Ifindex: lane.Port}))
	}
	return err
}

// Received discards the captured frames of a sampler, and reports whether there were any.
func (s *Socket) Received() (some bool) {
	for range samplerFrames {
		if _, err := unix.Read(s.fd, make([]byte, 1)); err != nil {
			break
		}
		some = true
	}
	return some
}

// Drain returns the captured frames. complete is false if this host may have lost some since the last call.
func (s *Socket) Drain() (frames []Frame, complete bool) {
	var data, control [testFrameBytes]byte
	for range drainFrames {
		n, controlBytes, _, _, err := unix.Recvmsg(s.fd, data[:], control[:], 0)
		if err != nil {
			stats, failed := unix.GetsockoptTpacketStats(s.fd, unix.SOL_PACKET, unix.PACKET_STATISTICS)
			return frames, err == unix.EAGAIN && failed == nil && stats.Drops == 0
		}
		if tag, token, ok := decodeFrame(data[:n], control[:controlBytes]); ok {
			frames = append(frames, Frame{Lane{s.port, tag}, token})
		}
	}
	return frames, false
}

// decodeFrame reads a frame and its PACKET_AUXDATA message, into which the kernel has moved the tag.
func decodeFrame(data, control []byte) (tag int, token Token, ok bool) {
	const statusAt, tciAt = unix.SizeofCmsghdr, unix.SizeofCmsghdr + 16
	if len(data) < headerBytes+8 || len(control) < tciAt+2 {
		return 0, 0, false
	}
	if binary.NativeEndian.Uint32(control[statusAt:])&unix.TP_STATUS_VLAN_VALID != 0 {
		tag = int(binary.NativeEndian.Uint16(control[tciAt:]) & 0xfff)
	}
	return tag, Token(binary.BigEndian.Uint64(data[headerBytes:])), true
}
