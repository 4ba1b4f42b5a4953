package e1000

// Offsets of a ring's registers from its base address register.
const (
	ringBaseHigh = 0x04
	ringLength   = 0x08
	ringHead     = 0x10
	ringTail     = 0x18

	descriptorBytes = 16
	descriptorDone  = 1 << 0
)

// ring is a checked view of these registers. Head and tail count units of descriptorBytes, also where a descriptor
// takes two.
type ring struct {
	base        uint64
	units, size uint32 // units per descriptor; number of descriptors
	head        *uint32
	owned       uint32 // descriptors from the head on; 0 if the registers are invalid
}

func (n *NIC) ring(at, stride uint64) ring {
	bytes := uint64(*n.reg(at + ringLength))
	r := ring{base: uint64(*n.reg(at + ringBaseHigh))<<32 | uint64(*n.reg(at)), units: uint32(stride / descriptorBytes), size: uint32(bytes / stride), head: n.reg(at + ringHead)}
	if head, tail := *r.head/r.units, *n.reg(at + ringTail)/r.units; head < r.size && tail <= r.size && n.p.RAM().Contains(r.base, bytes) {
		r.owned = (tail + r.size - head) % r.size
	}
	return r
}

// after returns the position i descriptors after the head.
func (r *ring) after(i uint32) uint32 { return (*r.head/r.units + i) % r.size * r.units }

func (r *ring) address(i uint32) uint64 { return r.base + uint64(r.after(i))*descriptorBytes }

func (r *ring) advance(count uint32) { *r.head, r.owned = r.after(count), r.owned-count }

// dma writes to guest memory. As on a real bus, a write to unmapped memory is lost.
func (n *NIC) dma(address uint64, data []byte) { _ = n.p.RAM().Write(address, data) }
