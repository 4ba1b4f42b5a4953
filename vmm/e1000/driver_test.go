package e1000

import (
	"encoding/binary"
	"io"
	"net"
	"os"
	"slices"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/vmm/diskio/diskiotest"
	"github.com/pollux-ha/pollux/vmm/memory"
	"github.com/pollux-ha/pollux/vmm/netio"
	"github.com/pollux-ha/pollux/vmm/pci"
	"github.com/pollux-ha/pollux/vmm/platform"
	"github.com/pollux-ha/pollux/vmm/platform/platformtest"
	"github.com/pollux-ha/pollux/vmm/qtest"
	"github.com/pollux-ha/pollux/vmm/tap/taptest"
)

const (
	rxRingAt, txRingAt = 0x1000, 0x2000
	rxDataAt, txDataAt = 0x10000, 0x60000
	ringSize           = 8

	ownMAC, peerMAC = "\x02\x00\x00\x12\x34\x56", "\x02\x00\x00\x00\x00\x09"
	receiveOn       = 1<<1 | 1<<15 | 1<<26 // with broadcasts, without CRCs
)

// driver drives either model. Its numbers are the data sheet's.
type driver struct {
	qtest.Device
	t                      testing.TB
	arrive                 func(p []byte)
	sent                   func() []byte // the next frame on the wire
	rxNext, txNext, stride uint64
}

type testNIC struct {
	*NIC
	wire int
}

func (testNIC) Drain() {}

type guest = diskiotest.Guest[testNIC]

func newDriver(t testing.TB) (*driver, *guest) {
	g := diskiotest.NewGuest(t, memory.MinSize, 0, func(_ int, p platform.Platform, h *pci.Host) (testNIC, error) {
		wire := taptest.New(t, 1)
		n, err := New(p, h, netio.Config{Tap: wire, MAC: []byte(ownMAC)})
		return testNIC{n, wire.Wire(t)}, err
	})
	var queue [][]byte
	return &driver{Device: g, t: t,
		arrive: func(p []byte) {
			unix.Write(g.Device.wire, taptest.Frame(p))
			g.RunPolls()
		},
		sent: func() (p []byte) {
			for _, f := range slices.Concat(g.Frames, g.Other.Frames) {
				queue = append(queue, onWire(t, f.Data))
			}
			if g.Frames, g.Other.Frames = nil, nil; len(queue) > 0 {
				p, queue = queue[0], queue[1:]
			}
			return p
		},
	}, g
}

func newQEMUDriver(t testing.TB) *driver {
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
	if err != nil {
		t.Fatal(err)
	}
	near, far := os.NewFile(uintptr(fds[0]), "wire"), os.NewFile(uintptr(fds[1]), "qemu")
	t.Cleanup(func() { near.Close(); far.Close() })
	return &driver{t: t,
		Device: qtest.Start(t, "e1000e,romfile=,netdev=n,mac="+net.HardwareAddr(ownMAC).String(), 0, []*os.File{far}, "-netdev", "socket,id=n,fd=3"),
		arrive: func(p []byte) { near.Write(append(be.AppendUint32(nil, uint32(len(p))), p...)) },
		sent: func() []byte {
			var size uint32
			near.SetReadDeadline(time.Now().Add(platformtest.Timeout))
			binary.Read(near, be, &size)
			p := make([]byte, size)
			io.ReadFull(near, p)
			return p
		},
	}
}

// onWire is the Ethernet frame of one that leaves no work to the host.
func onWire(t testing.TB, frame []byte) []byte {
	if h, err := netio.CheckFrame(frame, netio.SegmentMin); err != nil || h != (netio.Header{}) {
		t.Fatalf("header %+v: %v", h, err)
	}
	return frame[netio.HeaderBytes:]
}

func (d *driver) set(pairs ...uint32) {
	for ; len(pairs) > 0; pairs = pairs[2:] {
		d.Out32(uint64(pairs[0]), pairs[1])
	}
}

func (d *driver) phy(number uint32) uint32 {
	d.set(0x20, 1<<27|1<<21|number<<16)
	return d.In32(0x20)
}

// start resets the NIC and sets up both rings.
func (d *driver) start(rctl, rfctl uint32) {
	d.rxNext, d.txNext, d.stride = 0, 0, 16<<(rctl>>10&1)
	d.set(0x100, 0, 0x400, 0, 0xd8, 0xffff_ffff, 0, 1<<26, 0, 1<<30|0x41, 0x38, 0x8100)
	for i := range uint64(ringSize) {
		d.offer(i)
	}
	d.set(0x2800, rxRingAt, 0x2808, uint32(ringSize*d.stride), 0x2810, 0, 0x2818, uint32((ringSize-1)*d.stride/16), 0x5008, rfctl, 0x100, rctl,
		0x3800, txRingAt, 0x3808, ringSize*16, 0x3810, 0, 0x3818, 0, 0x400, 0xa, 0xc0, 0xffff_ffff, 0xd0, 0x85)
}

func buffer(descriptor, i uint64) uint64 { return rxDataAt + descriptor<<15 + i<<13 }

func (d *driver) offer(descriptor uint64) {
	b := make([]byte, d.stride)
	for i := range map[uint64]uint64{16: 1, 32: 4}[d.stride] {
		le.PutUint64(b[8*i:], buffer(descriptor, i))
	}
	d.Put(rxRingAt+descriptor*d.stride, b)
}

// receive takes the next frame, and gives its descriptors back.
func (d *driver) receive(extended bool) (p []byte, descriptors string) {
	d.t.Helper()
	status, lengths := 12, []int{8}
	if extended {
		status, lengths = 8, []int{12, 18, 20, 22}[:1+d.stride/32*3]
	}
	for end := false; !end; d.rxNext = (d.rxNext + 1) % ringSize {
		var b []byte
		qtest.Await(d.t, "a frame", func() bool { b = d.Get(rxRingAt+d.rxNext*d.stride, int(d.stride)); return b[status]&1 != 0 })
		for i, at := range lengths {
			if n := int(le.Uint16(b[at:])); n > 0 {
				p = append(p, d.Get(buffer(d.rxNext, uint64(i)), n)...)
			}
		}
		end, descriptors = b[status]&2 != 0, descriptors+string(b[8:])
		d.offer(d.rxNext)
		d.set(0x2818, uint32(d.rxNext*d.stride/16))
	}
	return p, descriptors
}

// queue hands over one descriptor, and returns its address.
func (d *driver) queue(low uint64, command, options uint32) uint64 {
	at := txRingAt + 16*d.txNext
	d.Put(at, le.AppendUint32(le.AppendUint32(le.AppendUint64(nil, low), command), options))
	d.txNext = (d.txNext + 1) % ringSize
	d.set(0x3818, uint32(d.txNext))
	return at
}

// transmit sends a packet in two descriptors, and returns the status of both.
func (d *driver) transmit(p []byte, command, options uint32) []byte {
	d.Put(txDataAt, p)
	first := d.queue(txDataAt, command|20, options)
	last := d.queue(txDataAt+20, command|0x0b<<24|uint32(len(p)-20), options)
	return append(d.Get(first+12, 1), d.Get(last+12, 1)...)
}

func ethernet(to, tag string, size int) []byte {
	return append([]byte(to+peerMAC+tag+"\x88\xb5"), diskiotest.Pattern(byte(size), size-14-len(tag))...)
}

func sum(s int, p []byte) uint16 {
	for i, b := range p {
		s += int(b) << (8 - i%2*8)
	}
	return uint16((s-1)%0xffff + 1)
}

// tcpPacket is as a driver leaves it for checksum offload, or without its lengths for segmentation.
func tcpPacket(version, payload int, lengths bool) (p []byte, tcpAt int) {
	ether, ip, lengthAt, addressesAt, counted := "\x08\x00", []byte{0: 0x45, 8: 64, 9: 6, 12: 10, 15: 2, 16: 10, 19: 9}, 2, 12, 20
	if version == 6 {
		ether, ip, lengthAt, addressesAt, counted = "\x86\xdd", []byte{0: 0x60, 6: 6, 7: 64, 8: 0xfd, 23: 2, 24: 0xfd, 39: 9}, 4, 8, 0
	}
	tcp, pseudo := append([]byte{1: 80, 3: 99, 12: 0x50, 13: 0x18, 19: 0}, diskiotest.Pattern(3, payload)...), 6
	if lengths {
		be.PutUint16(ip[lengthAt:], uint16(counted+len(tcp)))
		pseudo += len(tcp)
	}
	be.PutUint16(tcp[16:], sum(pseudo, ip[addressesAt:]))
	return slices.Concat([]byte(peerMAC+ownMAC+ether), ip, tcp), 14 + len(ip)
}

func (d *driver) context(tcpAt int, command, options uint32) {
	d.queue(le.Uint64([]byte{14, 24, 33, 0, byte(tcpAt), byte(tcpAt + 16), 0, 0}), command, options)
}
