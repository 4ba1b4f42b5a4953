// Package netio is the host's side of a NIC, whichever model the guest sees: the tap, frame headers, the VLAN, the filter for switch
// protocols, and the guest's addresses.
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
	BuffersAt   = 10                        // offset of num_buffers in it; outside of the guest, the queue pair

	FrameMin     = 14   // an Ethernet header
	ReceiveBatch = 64   // frames for one round of the I/O thread
	staleMax     = 4096 // frames dropped on activation; taps queue 500 to 1,000

	// MTUs that a NIC may have: IPv6's least, and the kernel's most for a tap (with its header, 64 KiB).
	MinMTU = 1280
	MaxMTU = 65521

	// What a NIC keeps of what arrives while the guest stands still; the rest waits in the tap.
	ParkedFrames = 512
	ParkedBytes  = 1 << 20
	// FedBytes bounds what a fed NIC keeps for a guest that has no room for it. More is dropped, as on any network.
	FedBytes = 4 << 20
)

// Tap is where a NIC's frames come from and go to; tap.Tap is one.
type Tap interface {
	// Files are its queues, one for each queue pair of the NIC, non-blocking: one frame a read and a
	// write, with a header of platform.FrameHeaderBytes.
	Files() []*os.File
	// SetOffloads says which work may be left undone in frames that are read from now on.
	SetOffloads(tap.Offload) error
	// SetQueues makes the first n queues take part: no frame arrives in the others.
	SetQueues(n int) error
}

// Config describes a NIC.
type Config struct {
	Index int // the NIC's number, as in Output.Transmit
	Slot  int // for hot plug (pci.Host.Insert); 0: none
	// Tap has as many queues as the NIC is to have queue pairs. The caller closes it after the NIC.
	Tap Tap
	MAC net.HardwareAddr
	MTU int // what the guest is told; 0: nothing, which means 1,500
	// USO offers segmentation offload for UDP. The taps of both hosts have to be opened with it.
	USO bool
	// SwitchControl lets the guest speak to switches as one of them: its spanning-tree frames and the like are not dropped.
	SwitchControl bool
	// VLAN makes the NIC an access port, and can be UntaggedOnly; 0: frames pass unchanged.
	VLAN uint16
}

// Port connects a NIC model, which embeds it, to a tap.
type Port struct {
	index   int
	queues  []tapQueue
	plugged atomic.Int32  // queues that the tap uses
	mac     atomic.Uint64 // first byte lowest
	rx      []byte        // guarded by the device lock

	switchControl atomic.Bool            // frames for switches may leave
	refused       atomic.Uint64          // those that did not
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
	n.UseQueues(1)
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

// FD is the descriptor of one of the tap's queues.
func (n *Port) FD(queue int) int { return n.queues[queue].fd }

// UseQueues tells Emit how many of the tap's queues are attached.
func (n *Port) UseQueues(count int) { n.plugged.Store(int32(count)) }

// Transmit passes on a frame of the guest with a tidied header, unless it may not leave. The device lock is held.
func (n *Port) Transmit(out platform.Output, h Header, frame []byte) {
	if !n.refuses(frame) {
		h.Put(frame)
		n.sent.Add(uint64(len(frame) - HeaderBytes))
		out.Transmit(n.index, frame)
	}
}

// CountReceived adds a frame that the guest has got to Traffic.
func (n *Port) CountReceived(frame []byte) { n.received.Add(uint64(len(frame) - HeaderBytes)) }

// MAC is the address that the NIC has now: its driver may have changed it. It is safe from any
// goroutine, with or without the device lock.
func (n *Port) MAC() net.HardwareAddr {
	var b [8]byte
	binary.LittleEndian.PutUint64(b[:], n.mac.Load())
	return b[:6]
}

// SetMAC notes the address that the driver has chosen.
func (n *Port) SetMAC(mac [6]byte) {
	var b [8]byte
	copy(b[:], mac[:])
	n.mac.Store(binary.LittleEndian.Uint64(b[:]))
}

// Emit puts a frame on the wire. It is safe from any goroutine, with or without the device lock. A
// tap that can't take the frame now drops it, as wires do. The frame may have come from another host:
// one that makes no sense is an error.
func (n *Port) Emit(frame []byte) error {
	h, err := CheckFrame(frame, SegmentMin)
	if err != nil {
		return fmt.Errorf("send a frame on NIC %d: %w", n.index, err)
	}
	if n.refuses(frame) { // held by a host whose program let it pass
		return nil
	}
	n.learnAddress(frame)
	pair := int(h.Buffers)
	if pair >= int(n.plugged.Load()) {
		pair = 0
	}
	err = n.write(pair, frame)
	if errors.Is(err, unix.EBADFD) && pair != 0 {
		err = n.write(0, frame) // the queue has just left
	}
	if err != nil {
		return fmt.Errorf("send a frame of %d bytes on NIC %d: %w", len(frame), n.index, err)
	}
	return nil
}

// write writes a frame to a queue of the tap. The kernel steers frames for the same flow to the queue
// that it was written to last.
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

// Traffic is how many bytes of Ethernet frames the guest has got and sent. It needs no lock.
func (n *Port) Traffic() (received, sent uint64) { return n.received.Load(), n.sent.Load() }

// ReadTap reads one frame into the receive buffer; none means that there is none.
func (n *Port) ReadTap(fd int) (frame []byte, err error) {
	for {
		m, err := unix.Read(fd, n.rx)
		switch err {
		case nil:
			return n.rx[:m], nil
		case unix.EINTR:
		case unix.EAGAIN, unix.EINVAL: // EINVAL: a frame for which the kernel has no header; it is lost
			return nil, nil
		default:
			return nil, fmt.Errorf("read the tap of NIC %d: %w", n.index, err)
		}
	}
}

// DrainTap drops the frames that wait in a queue.
func (n *Port) DrainTap(queue int) {
	for range staleMax {
		if f, err := n.ReadTap(n.FD(queue)); f == nil || err != nil {
			return
		}
	}
}

// Admit untags a frame from the tap, and returns it with its tidied header. It returns nil for malformed frames and those of other VLANs.
func (n *Port) Admit(queue int, frame []byte) ([]byte, Header) {
	if id := n.VLAN(); id != 0 {
		frame = untag(frame, id)
	}
	if len(frame) < HeaderBytes+FrameMin {
		return nil, Header{}
	}
	h := ParseHeader(frame)
	if h.Buffers = uint16(queue); h.Tidy(frame, 1) != nil {
		return nil, Header{}
	}
	return frame, h
}
