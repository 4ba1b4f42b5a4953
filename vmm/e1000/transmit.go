package e1000

import (
	"slices"

	"github.com/pollux-ha/pollux/vmm/netio"
)

// A transmit descriptor's command bits.
const (
	txEndOfPacket = 1 << 0
	txChecksum    = 1 << 2 // in a legacy descriptor
	txSegment     = 1 << 2 // in an extended one
	txReport      = 1 << 3
	txExtended    = 1 << 5
	txTag         = 1 << 6

	txStatusAt = 12
	// txBudget is how many bytes are sent before the device lock is released. Each descriptor counts as txDescriptorCost more.
	txBudget         = 1 << 20
	txDescriptorCost = 1 << 10
)

type txDescriptor [descriptorBytes]byte

func (d *txDescriptor) has(command uint8) bool { return d[11]&command != 0 }

func (d *txDescriptor) isContext() bool { return d.has(txExtended) && d[10]>>4 == 0 }

func (d *txDescriptor) length() int {
	if d.has(txExtended) {
		return int(le.Uint32(d[8:]) & 0xf_ffff)
	}
	return int(le.Uint16(d[8:]))
}

// transmit sends the complete packets of both rings.
func (n *NIC) transmit() {
	if !n.running() || *n.reg(regTCTL)&enable == 0 {
		return
	}
	for queue := range uint64(txQueues) {
		r := n.ring(regTX+queue*queueStride, descriptorBytes)
		for budget := txBudget; r.owned > 0; {
			if budget <= 0 {
				n.resumeLater()
				break
			}
			cost := n.transmitPacket(&r, &n.contexts[queue])
			if budget -= cost; cost == 0 {
				break
			}
		}
	}
}

func (n *NIC) resumeLater() {
	if n.resuming {
		return
	}
	n.resuming = true
	go func() {
		n.p.Lock()
		defer n.p.Unlock()
		n.resuming = false
		n.transmit()
	}()
}

// transmitPacket takes a context descriptor or a packet off the ring. It returns 0 if the packet's end is not there yet.
func (n *NIC) transmitPacket(r *ring, context *offloadContext) (cost int) {
	var first, d txDescriptor
	frame, intact := n.tx[:netio.HeaderBytes], true
	n.reported = n.reported[:0]
	for i := range r.owned {
		if n.p.RAM().Read(r.address(i), d[:]) != nil {
			return 0
		}
		if i == 0 {
			first = d
		}
		if d.has(txReport) {
			n.reported = append(n.reported, r.address(i))
		}
		switch end := len(frame) + d.length(); {
		case d.isContext():
			*context = offloadContext(d)
		case end > len(n.tx)-tagBytes || end > len(frame) && n.p.RAM().Read(le.Uint64(d[:]), frame[len(frame):end]) != nil:
			intact = false
		default:
			frame = frame[:end]
		}
		if first.isContext() || !d.isContext() && d.has(txEndOfPacket) {
			if intact && len(frame) >= netio.HeaderBytes+netio.FrameMin {
				n.send(frame, &first, &d, context)
			}
			n.completeTransmit(r, i+1)
			return len(frame) + int(i+1)*txDescriptorCost
		}
	}
	return 0
}

func (n *NIC) completeTransmit(r *ring, descriptors uint32) {
	var causes uint32
	for _, address := range n.reported {
		n.dma(address+txStatusAt, []byte{descriptorDone})
		causes = causeSent
	}
	if r.advance(descriptors); r.owned == 0 {
		causes |= causeTXEmpty
	}
	n.raise(causes)
}

// send applies the offloads that a packet's first and last descriptors request. frame begins with space for its header.
func (n *NIC) send(frame []byte, first, last *txDescriptor, context *offloadContext) {
	h, ok := context.apply(frame[netio.HeaderBytes:], first, last)
	if !ok {
		return
	}
	if last.has(txTag) && *n.reg(regCTRL)&ctrlVLAN != 0 {
		ether := *n.reg(regVET)
		frame = slices.Insert(frame, netio.HeaderBytes+etherTypeAt, byte(ether>>8), byte(ether), last[15], last[14])
		h.CsumStart += tagBytes
	}
	if h.Normalize(frame, netio.SegmentMin) != nil {
		return
	}
	p, segments := frame[netio.HeaderBytes:], 1
	if h.Segment != 0 {
		segments += (len(p) - int(h.Length) - 1) / int(h.Segment)
	}
	n.count(&txCounters, [6]byte(p), segments, len(p)+(segments-1)*int(h.Length))
	if n.phy[phyControl]&phyLoopback != 0 || *n.reg(regRCTL)&rctlLoopback != 0 {
		h.Put(frame)
		n.Inject(frame)
	} else {
		n.Transmit(n.p.Output(), h, frame)
	}
}
