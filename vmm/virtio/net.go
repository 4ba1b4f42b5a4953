package virtio

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/pollux-ha/pollux/vmm/netio"
	"github.com/pollux-ha/pollux/vmm/pci"
	"github.com/pollux-ha/pollux/vmm/platform"
)

// Feature bits of a NIC (section 5.1.3).
const (
	netCSUM              = 1 << 0
	netGuestCSUM         = 1 << 1
	netCtrlGuestOffloads = 1 << 2
	netMTU               = 1 << 3
	netMAC               = 1 << 5
	netGuestTSO4         = 1 << 7
	netGuestTSO6         = 1 << 8
	netGuestECN          = 1 << 9
	netHostTSO4          = 1 << 11
	netHostTSO6          = 1 << 12
	netHostECN           = 1 << 13
	netHostUFO           = 1 << 14
	netMrgRXBuf          = 1 << 15
	netStatus            = 1 << 16
	netCtrlVQ            = 1 << 17
	netCtrlRX            = 1 << 18
	netCtrlRXExtra       = 1 << 20
	netGuestAnnounce     = 1 << 21
	netMQ                = 1 << 22
	netCtrlMACAddr       = 1 << 23
	netGuestUSO4         = 1 << 54
	netGuestUSO6         = 1 << 55
	netHostUSO           = 1 << 56

	// netOffered is what every NIC offers: the features that the taps of all kernels support. GUEST_UFO is left out,
	// because no kernel passes unfragmented UDP to a tap any more.
	netOffered = netCSUM | netGuestCSUM | netCtrlGuestOffloads | netMAC | netGuestTSO4 | netGuestTSO6 | netGuestECN |
		netHostTSO4 | netHostTSO6 | netHostECN | netHostUFO | netMrgRXBuf | netStatus | netCtrlVQ | netCtrlRX |
		netCtrlRXExtra | netGuestAnnounce | netCtrlMACAddr
	netOfferedUSO = netGuestUSO4 | netGuestUSO6 | netHostUSO
)

const (
	netLinkUp       = 1 // VIRTIO_NET_S_LINK_UP
	netAnnounceFlag = 2 // VIRTIO_NET_S_ANNOUNCE

	netQueueSize   = 256
	netControlSize = 64
)

// Net is a virtio NIC on a tap. It reads the tap only while it is active, its driver is ready and there are receive
// buffers. Otherwise frames wait in the tap, whose queue drops the excess as a NIC would. While parked, it buffers
// frames without touching the guest, and delivers them later.
//
// All frames that it sends or receives have a header; see platform.FrameHeaderBytes.
type Net struct {
	device
	netio.Port
	index       int
	permanent   [6]byte // the configured MAC address
	mtu         int
	carrier     bool // set by SetLink
	linkUp      bool // the link state that the guest sees
	onReceive   func(frame []byte)
	pairs       []netPair
	activePairs int    // queue pairs that the driver uses
	offloads    uint64 // receive offloads that the driver accepts, as feature bits
	announce    bool   // the driver is asked to announce its addresses
	restored    bool   // the state was loaded from another host
	failed      bool   // the tap is no longer usable
	chain       chain
	more        chain  // further buffers of a frame
	heads       []used // buffers of a frame
	tx          []byte

	fed          bool // frames come from Feed, and the tap is not used
	parking      bool // the guest is paused and will resume
	parkedFrames int
	parkedBytes  int
}

// netPair is a receive queue and a transmit queue, with their tap queue.
type netPair struct {
	fd      int
	poll    platform.Registration
	starved bool // no receive buffers; a kick signals new ones
	// parked holds the frames not yet delivered to the guest, oldest first. They precede those still in the tap.
	parked []parkedFrame
}

type parkedFrame struct {
	data     []byte
	observed bool // already passed to onReceive
}

// used is an element of a used ring.
type used struct {
	head uint16
	n    uint32
}

// NewNet creates a NIC and attaches it to the bus. It starts suspended. The caller holds the device lock.
func NewNet(p platform.Platform, h *pci.Host, c netio.Config) (*Net, error) {
	n := &Net{index: c.Index, mtu: c.MTU, carrier: true, linkUp: true, activePairs: 1, tx: make([]byte, platform.MaxFrameBytes)}
	if err := n.Open(c); err != nil {
		return nil, err
	}
	n.permanent, n.pairs = [6]byte(c.MAC), make([]netPair, len(c.Tap.Files()))
	for i := range n.pairs {
		n.pairs[i].fd = n.FD(i)
	}
	features := uint64(netOffered)
	if len(n.pairs) > 1 {
		features |= netMQ
	}
	if c.MTU != 0 {
		features |= netMTU
	}
	if c.USO {
		features |= netOfferedUSO
	}
	var sizes []uint16
	for range n.pairs {
		sizes = append(sizes, netQueueSize, netQueueSize)
	}
	n.hotSlot = c.Slot
	if err := n.attach(p, h, n, kindNet, c.Index, features, append(sizes, netControlSize)...); err != nil {
		return nil, err
	}
	return n, nil
}

// Close releases the NIC's resources, but not the tap. The caller holds the device lock.
func (n *Net) Close() error {
	n.close()
	var err error
	for i := range n.pairs {
		err = errors.Join(err, n.setPolling(i, false))
	}
	return err
}

// OnReceive sets the observer of frames read from the tap for the guest; nil for none. fn runs with the device lock
// held, after the frame is in guest memory or has been parked for a paused guest. It must not retain the slice.
func (n *Net) OnReceive(fn func(frame []byte)) { n.onReceive = fn }

// Park makes a suspended NIC keep reading frames from the tap, up to a limit, and buffer them without touching the
// guest. The next activation delivers them, and also keeps those still in the tap. Suspend and a restore drop them. The
// caller holds the device lock.
func (n *Net) Park() {
	if n.active {
		return
	}
	n.parking = true
	for i := range n.pairs {
		if n.setPolling(i, n.wantsFrames(i)) != nil {
			n.parking = false // activation will hit the same error
		}
	}
}

// SetActive calls Activate or Suspend. Frames that arrived while the NIC was neither active nor parked are stale, and
// are dropped.
func (n *Net) SetActive(on bool) error {
	if on {
		return n.Activate()
	}
	n.Suspend()
	return nil
}

// SetLink sets the carrier, which the guest sees as the link state. A guest restored from a host with a different link
// state is notified when the NIC is activated. The caller holds the device lock.
func (n *Net) SetLink(up bool) {
	n.carrier = up
	n.updateLink()
}

func (n *Net) updateLink() {
	if n.linkUp != n.carrier {
		n.linkUp = n.carrier
		n.configChanged()
	}
}

// start implements model.
func (n *Net) start() {
	for i := range n.pairs {
		n.pairs[i].starved = false
	}
	n.offloads = offloadsOf(n.features)
	if n.active && n.configureTap() != nil {
		n.fail()
		return
	}
	n.drainStale()
	n.updatePolling()
}

// configureTap applies the driver's offloads and queue count to the tap.
func (n *Net) configureTap() error {
	s := netio.TapSettings{Offloads: tapOffloads(n.offloads), Queues: n.activePairs}
	if n.fed {
		n.PrepareTap(s)
	} else if err := n.ConfigureTap(s); err != nil {
		return fmt.Errorf("NIC %d: %w", n.index, err)
	}
	return nil
}

// control returns the index of the control queue, which follows all the queue pairs that the driver knows of.
func (n *Net) control() int {
	if n.negotiated(netMQ) {
		return 2 * len(n.pairs)
	}
	return 2
}

func (n *Net) kick(i int) {
	switch c := n.control(); {
	case i == c:
		if n.negotiated(netCtrlVQ) {
			n.serve(i, &n.chain, n.command)
		}
	case i > c: // not a queue that this driver knows
	case i%2 == 0:
		n.pairs[i/2].starved = false
		n.deliverParked(i / 2)
	default:
		n.serve(i, &n.chain, func(c *chain) uint32 { return n.transmit(i/2, c) })
	}
	n.updatePolling() // a malformed queue also stops receiving
}

func (n *Net) reset() {
	n.offloads, n.activePairs, n.announce, n.restored = 0, 1, false, false
	n.SetMAC(n.permanent)
	n.ForgetAddresses()
	n.forgetParked()
	n.updatePolling()
}

func (n *Net) activate() error {
	if n.failed {
		n.failed = false // this host has a different tap
		n.configChanged()
	}
	if err := n.configureTap(); err != nil {
		return err
	}
	n.updateLink()
	if n.restored && !n.fed && n.running() && n.linkUp && n.negotiated(netGuestAnnounce) {
		n.announce = true // section 5.1.6.5.4: the guest knows more of its addresses than the host does
		n.configChanged()
	}
	n.restored = false
	if n.parking {
		n.parking = false // parked frames are delivered first, when the queue is kicked
	} else {
		n.forgetParked()
		n.drainStale()
	}
	for i := range n.pairs {
		n.pairs[i].starved = false
		if err := n.setPolling(i, n.wantsFrames(i)); err != nil {
			return err
		}
	}
	return nil
}

func (n *Net) suspend() {
	n.parking = false // the parked frames stay, in case Park follows
	n.updatePolling()
}

// transmit handles a chain from a transmit queue. It drops frames that can't be Ethernet or that use an offload that
// was not negotiated. The frame is copied before it is validated, because the guest may keep changing it.
func (n *Net) transmit(pair int, c *chain) uint32 {
	if c.readable < netio.HeaderBytes+netio.FrameMin || c.readable > platform.MaxFrameBytes {
		return 0
	}
	frame := n.tx[:c.read(n.p.RAM(), 0, n.tx)]
	if uint64(len(frame)) < c.readable { // a damaged page was not repaired
		return 0
	}
	h := netio.ParseHeader(frame)
	h.Flags &= netio.NeedsChecksum // the others are for received frames
	h.Buffers = uint16(pair)
	if h.Normalize(frame, netio.SegmentMin) == nil && requiredFeatures(h, true)&^n.features == 0 {
		n.Transmit(n.p.Output(), h, frame)
	}
	return 0
}

func (n *Net) config() []byte {
	var c [12]byte
	copy(c[:], n.MAC())
	le := binary.LittleEndian
	var status uint16
	if n.linkUp && !n.failed {
		status |= netLinkUp
	}
	if n.announce {
		status |= netAnnounceFlag
	}
	le.PutUint16(c[6:], status)
	le.PutUint16(c[8:], uint16(len(n.pairs)))
	le.PutUint16(c[10:], uint16(n.mtu))
	return c[:]
}
