// Package netio implements the host side of a NIC, for any device model: the tap, frame headers, the VLAN, the filter
// for switch control protocols, and learning the guest's addresses. Frames are validated before they are written to the
// tap.
package netio

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"os"
	"sync/atomic"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/vmm/platform"
	"github.com/pollux-ha/pollux/vmm/tap"
)

const (
	HeaderBytes = platform.FrameHeaderBytes // struct virtio_net_hdr with num_buffers
	BuffersAt   = 10                        // offset of num_buffers; outside the guest it holds the queue pair

	FrameMin       = 14   // an Ethernet header
	ReceiveBatch   = 64   // frames per iteration of the I/O thread
	maxStaleFrames = 4096 // frames dropped on activation; taps queue 500 to 1,000

	// The range of a NIC's MTU: IPv6's minimum, and the kernel's maximum for a tap (64 KiB with the header).
	MinMTU = 1280
	MaxMTU = 65521

	// Limits on the frames that a NIC buffers while the guest is paused. The rest wait in the tap.
	ParkedFrames = 512
	ParkedBytes  = 1 << 20
	// FedBytes bounds the frames from Feed that a NIC queues while the guest has no receive buffers. Further frames are
	// dropped, as on any network.
	FedBytes = 4 << 20
)

// Tap is the source and destination of a NIC's frames. tap.Tap implements it.
type Tap interface {
	// Files returns one non-blocking file per queue pair of the NIC. Each read or write is one frame with a header of
	// platform.FrameHeaderBytes.
	Files() []*os.File
	// SetOffloads sets the offloads that frames read from now on may use.
	SetOffloads(tap.Offload) error
	// SetQueues attaches the first n queues. No frames arrive on the others.
	SetQueues(n int) error
}

// Config describes a NIC.
type Config struct {
	Index int // the NIC's number, as in Output.Transmit
	Slot  int // for hot plug (pci.Host.Insert); 0: none
	// Tap has one queue per queue pair of the NIC. The caller closes it after the NIC.
	Tap Tap
	MAC net.HardwareAddr
	MTU int // advertised to the guest; 0: not advertised, which means 1,500
	// USO offers segmentation offload for UDP. The taps of both hosts have to be opened with it.
	USO bool
	// SwitchControl lets the guest act as a switch: its spanning-tree and similar frames are not dropped.
	SwitchControl bool
	// VLAN makes the NIC an access port, and can be UntaggedOnly; 0: frames pass unchanged.
	VLAN uint16
}

// Port connects a NIC model, which embeds it, to a tap.
type Port struct {
	index    int
	queues   []tapQueue
	config   tapConfig
	attached atomic.Int32  // number of attached tap queues
	mac      atomic.Uint64 // first byte in the lowest bits
	rx       []byte        // guarded by the device lock

	switchControl atomic.Bool            // switch control frames may be sent
	refused       atomic.Uint64          // number of such frames dropped
	refusedLast   atomic.Pointer[string] // protocol of the last one

	received, sent atomic.Uint64 // bytes of Ethernet frames

	vlan      atomic.Uint32
	addresses addressTable
}

type tapQueue struct {
	file syscall.RawConn
	fd   int
}

// Open checks the configuration and applies it.
func (n *Port) Open(c Config) (err error) {
	if len(c.MAC) != 6 || c.MAC[0]&1 != 0 {
		return fmt.Errorf("NIC %d: %q is no unicast Ethernet address", c.Index, c.MAC)
	}
	if c.Tap == nil {
		return fmt.Errorf("NIC %d has no tap", c.Index)
	}
	if c.MTU != 0 && (c.MTU < MinMTU || c.MTU > MaxMTU) {
		return fmt.Errorf("NIC %d: an MTU of %d: between %d and %d are possible", c.Index, c.MTU, MinMTU, MaxMTU)
	}
	files := c.Tap.Files()
	if len(files) < 1 || len(files) > tap.MaxQueues {
		return fmt.Errorf("NIC %d: a tap of %d queues: between 1 and %d are possible", c.Index, len(files), tap.MaxQueues)
	}
	n.index, n.queues, n.rx = c.Index, make([]tapQueue, len(files)), make([]byte, platform.MaxFrameBytes)
	n.SetMAC([6]byte(c.MAC))
	n.SetSwitchControl(c.SwitchControl)
	n.SetVLAN(c.VLAN)
	n.config.tap = c.Tap
	n.attached.Store(1)
	for i, f := range files {
		q := &n.queues[i]
		if q.file, err = f.SyscallConn(); err == nil {
			err = q.file.Control(func(fd uintptr) { q.fd = int(fd) })
		}
		if err != nil {
			return fmt.Errorf("NIC %d: use its tap: %w", c.Index, err)
		}
	}
	return nil
}

// FD returns the descriptor of one of the tap's queues.
func (n *Port) FD(queue int) int { return n.queues[queue].fd }

// Transmit passes a guest frame with its normalized header to out, unless the switch control filter drops it. The
// caller holds the device lock.
func (n *Port) Transmit(out platform.Output, h Header, frame []byte) {
	if !n.refuses(frame) {
		h.Put(frame)
		n.sent.Add(uint64(len(frame) - HeaderBytes))
		out.Transmit(n.index, frame)
	}
}

// CountReceived adds a frame delivered to the guest to Traffic.
func (n *Port) CountReceived(frame []byte) { n.received.Add(uint64(len(frame) - HeaderBytes)) }

// MAC returns the NIC's current address, which its driver may have changed. It may be called from any goroutine, with
// or without the device lock.
func (n *Port) MAC() net.HardwareAddr {
	var b [8]byte
	binary.LittleEndian.PutUint64(b[:], n.mac.Load())
	return b[:6]
}

// SetMAC records the address that the driver has chosen.
func (n *Port) SetMAC(mac [6]byte) {
	var b [8]byte
	copy(b[:], mac[:])
	n.mac.Store(binary.LittleEndian.Uint64(b[:]))
}

// Emit writes a frame to the tap. It may be called from any goroutine, with or without the device lock. If the tap is
// full, the frame is dropped, as on any network. The frame may come from another host, so it is validated, and a
// malformed one is an error.
func (n *Port) Emit(frame []byte) error {
	h, err := CheckFrame(frame, SegmentMin)
	if err != nil {
		return fmt.Errorf("send a frame on NIC %d: %w", n.index, err)
	}
	if n.refuses(frame) { // it may have been held by a host whose version let it pass
		return nil
	}
	n.learnAddress(frame)
	pair := int(h.Buffers)
	if pair >= int(n.attached.Load()) {
		pair = 0
	}
	err = n.write(pair, frame)
	if errors.Is(err, unix.EBADFD) && pair != 0 {
		err = n.write(0, frame) // the queue has just been detached
	}
	if err != nil {
		return fmt.Errorf("send a frame of %d bytes on NIC %d: %w", len(frame), n.index, err)
	}
	return nil
}

// write writes a frame to a queue of the tap. The kernel steers a flow's incoming frames to the queue on which it last
// sent.
func (n *Port) write(pair int, frame []byte) error {
	var werr error
	err := n.queues[pair].file.Control(func(fd uintptr) {
		for {
			if werr = n.writeFrame(int(fd), frame); werr != unix.EINTR {
				return
			}
		}
	})
	if werr == unix.EAGAIN || werr == unix.ENOBUFS {
		werr = nil
	}
	return errors.Join(err, werr)
}

// Traffic returns how many bytes of Ethernet frames the guest has received and sent. It needs no lock.
func (n *Port) Traffic() (received, sent uint64) { return n.received.Load(), n.sent.Load() }

// ReadTap reads one frame into the receive buffer. It returns nil if no frame is waiting.
func (n *Port) ReadTap(fd int) (frame []byte, err error) {
	for {
		m, err := unix.Read(fd, n.rx)
		switch err {
		case nil:
			return n.rx[:m], nil
		case unix.EINTR:
		case unix.EAGAIN, unix.EINVAL: // EINVAL: the kernel can't build the frame's header, and drops it
			return nil, nil
		default:
			return nil, fmt.Errorf("read the tap of NIC %d: %w", n.index, err)
		}
	}
}

// DrainTap drops the frames that wait in a queue.
func (n *Port) DrainTap(queue int) {
	for range maxStaleFrames {
		if f, err := n.ReadTap(n.FD(queue)); f == nil || err != nil {
			return
		}
	}
}

// Admit untags a frame from the tap, and returns it with its normalized header. It returns nil for malformed frames and
// those of other VLANs.
func (n *Port) Admit(queue int, frame []byte) ([]byte, Header) {
	if id := n.VLAN(); id != 0 {
		frame = untag(frame, id)
	}
	if len(frame) < HeaderBytes+FrameMin {
		return nil, Header{}
	}
	h := ParseHeader(frame)
	if h.Buffers = uint16(queue); h.Normalize(frame, 1) != nil {
		return nil, Header{}
	}
	return frame, h
}
