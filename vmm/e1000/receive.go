package e1000

import (
	"hash/crc32"
	"slices"

	"github.com/pollux-ha/pollux/vmm/netio"
)

const (
	rctlAllUnicast   = 1 << 3
	rctlAllMulticast = 1 << 4
	rctlLongPackets  = 1 << 5
	rctlLoopback     = 1 << 6
	rctlPacketSplit  = 1 << 10
	rctlBroadcast    = 1 << 15
	rctlVLANFilter   = 1 << 18
	rctlLargeBuffers = 1 << 25
	rctlStripCRC     = 1 << 26
	rfctlExtended    = 1 << 15

	rxEndOfPacket = 1 << 1
	rxTagged      = 1 << 3

	etherTypeAt = 12
	tagBytes    = 4
	crcBytes    = 4
	// Frame sizes without the CRC.
	minFrame, maxFrame, maxLongFrame = 60, 1518, 16380
)

var broadcast = [6]byte{0xff, 0xff, 0xff, 0xff, 0xff, 0xff}

// rxFormat is the layout of the receive descriptors: legacy, extended or packet split.
type rxFormat struct {
	stride             uint64
	statusAt, lengthAt uint64
	buffers            [4]int // sizes
}

func (n *NIC) rxFormat() rxFormat {
	rctl := *n.reg(regRCTL)
	f := rxFormat{stride: descriptorBytes, statusAt: 8, lengthAt: 12, buffers: [4]int{2048 >> (rctl >> 16 & 3)}}
	if flexible := int(rctl >> 27 & 0xf); flexible != 0 {
		f.buffers[0] = flexible << 10
	} else if rctl&rctlLargeBuffers != 0 && f.buffers[0] < 2048 {
		f.buffers[0] *= 16
	}
	if sizes := int(*n.reg(regPSRCTL)); rctl&rctlPacketSplit != 0 {
		f.stride, f.buffers = 2*descriptorBytes, [4]int{sizes & 0x7f << 7, sizes >> 8 & 0x3f << 10, sizes >> 16 & 0x3f << 10, sizes >> 24 << 10}
	} else if *n.reg(regRFCTL)&rfctlExtended == 0 {
		f.statusAt, f.lengthAt = 12, 8
	}
	return f
}

func (n *NIC) receiving() bool { return n.mastering() && *n.reg(regRCTL)&enable != 0 }

func (n *NIC) tagOf(p []byte) (tag uint16, tagged bool) {
	if len(p) < netio.FrameMin+tagBytes || uint32(be.Uint16(p[etherTypeAt:])) != *n.reg(regVET) {
		return 0, false
	}
	return be.Uint16(p[etherTypeAt+2:]), true
}

// accepts applies the filters for length, VLAN and destination.
func (n *NIC) accepts(p []byte) bool {
	rctl, to := *n.reg(regRCTL), [6]byte(p)
	inTable := func(table uint64, bit uint16) bool { return *n.reg(table + uint64(bit&0xfff)/32*4)>>(bit%32)&1 != 0 }
	if len(p) > maxLongFrame || len(p) > maxFrame && rctl&rctlLongPackets == 0 {
		return false
	}
	if tag, tagged := n.tagOf(p); tagged && rctl&rctlVLANFilter != 0 && !inTable(regVFTA, tag) {
		return false
	}
	for i := range uint64(receiveAddresses) {
		if mac, valid := n.receiveAddress(i); valid && mac == to {
			return true
		}
	}
	if to[0]&1 == 0 {
		return rctl&rctlAllUnicast != 0
	}
	hash := le.Uint16(to[4:]) >> [...]int{4, 3, 2, 0}[rctl>>12&3]
	return to == broadcast && rctl&rctlBroadcast != 0 || rctl&rctlAllMulticast != 0 || inTable(regMTA, hash)
}

// deliver puts a checked frame into the ring. later means that it needs more descriptors than there are now.
func (n *NIC) deliver(frame []byte) (ok, later bool) {
	original, f := frame[netio.HeaderBytes:], n.rxFormat()
	capacity := f.buffers[0] + f.buffers[1] + f.buffers[2] + f.buffers[3]
	if capacity == 0 || !n.accepts(original) {
		return false, false
	}
	p, status, tag := n.asReceived(frame)
	r := n.ring(regRX, f.stride)
	if needed := uint32((len(p) + capacity - 1) / capacity); needed > r.owned {
		return false, needed < r.size
	}
	for ; len(p) > capacity; p = p[capacity:] {
		n.fillDescriptor(&r, &f, p[:capacity], descriptorDone, 0)
	}
	n.fillDescriptor(&r, &f, p, status, tag)
	n.count(&rxCounters, [6]byte(original), 1, max(len(original), minFrame))
	n.CountReceived(frame)
	causes := uint32(causeReceived)
	if r.owned == r.size>>(*n.reg(regRCTL)>>8&3+1) {
		causes |= causeRXLow
	}
	n.raise(causes)
	return true, false
}

// asReceived returns a copy of the frame as it would have come from a wire, less what the driver wants stripped.
func (n *NIC) asReceived(frame []byte) (p []byte, status uint8, tag uint16) {
	p, status = append(n.rx[:0], frame[netio.HeaderBytes:]...), descriptorDone|rxEndOfPacket
	if h := netio.ParseHeader(frame); h.Flags&netio.NeedsChecksum != 0 {
		netio.InsertChecksum(p, int(h.CsumStart), int(h.CsumStart)+int(h.CsumOffset))
	}
	p = append(p, make([]byte, max(0, minFrame-len(p)))...)
	if *n.reg(regRCTL)&rctlStripCRC == 0 {
		p = le.AppendUint32(p, crc32.ChecksumIEEE(p))
	}
	if found, tagged := n.tagOf(p); tagged && *n.reg(regCTRL)&ctrlVLAN != 0 {
		p, status, tag = slices.Delete(p, etherTypeAt, etherTypeAt+tagBytes), status|rxTagged, found
	}
	n.rx = p
	return p, status, tag
}

// fillDescriptor writes the status last, because a vCPU may be polling it.
func (n *NIC) fillDescriptor(r *ring, f *rxFormat, p []byte, status uint8, tag uint16) {
	var given, back [2 * descriptorBytes]byte
	at := r.address(0)
	r.advance(1)
	if n.p.RAM().Read(at, given[:f.stride]) != nil {
		return
	}
	if legacy := f.statusAt > f.lengthAt; legacy {
		copy(back[:8], given[:])
	}
	for i, lengthAt := range [...]uint64{f.lengthAt, 18, 20, 22} {
		size := min(len(p), f.buffers[i])
		if buffer := le.Uint64(given[8*i:]); size > 0 && buffer != 0 {
			n.dma(buffer, p[:size])
			le.PutUint16(back[lengthAt:], uint16(size))
		}
		p = p[size:]
	}
	le.PutUint16(back[14:], tag)
	n.dma(at, back[:f.stride])
	n.dma(at+f.statusAt, []byte{status})
}
