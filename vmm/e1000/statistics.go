package e1000

// The counters from GPRC to BPTC, which a read clears. The error counters around them are always 0.
const statistics, statisticsEnd = 0x4074, 0x40f8

// counters are the registers of one direction. Good and total counts are the same.
type counters struct {
	packets, octets      [2]uint64
	broadcast, multicast uint64
}

var (
	rxCounters = counters{[2]uint64{0x4074, 0x40d0}, [2]uint64{0x4088, 0x40c0}, 0x4078, 0x407c}
	txCounters = counters{[2]uint64{0x4080, 0x40d4}, [2]uint64{0x4090, 0x40c8}, 0x40f4, 0x40f0}
)

// count adds packets to one destination. bytes is their total size without CRCs.
func (s *state) count(c *counters, to [6]byte, packets, bytes int) {
	for i, at := range c.octets {
		*s.reg(c.packets[i]) += uint32(packets)
		sum := uint64(*s.reg(at)) + uint64(bytes+packets*crcBytes)
		*s.reg(at) = uint32(sum)
		*s.reg(at + 4) += uint32(sum >> 32)
	}
	if to == broadcast {
		*s.reg(c.broadcast) += uint32(packets)
	} else if to[0]&1 != 0 {
		*s.reg(c.multicast) += uint32(packets)
	}
}
