package checkpoint

import (
	"encoding/binary"
	"fmt"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// kindProbe is numbered explicitly, outside the iota sequences.
const kindProbe frameKind = 26

// MaxProbePadding is the padding, in bytes, that makes a probe fill full-size packets on any network, including jumbo
// frames.
const MaxProbePadding = 16 << 10

// Probe opens a connection that only tests a link and never becomes a stream. It shows both ends that the link works
// and that the primary is alive. Each Probe is echoed.
type Probe struct {
	Primary  raftstate.ProcessID
	Replica  raftstate.ProcessID
	Sequence uint64
	Padding  int // bytes of zero padding, at most MaxProbePadding
}

func (*Probe) kind() frameKind { return kindProbe }

func appendProbe(b []byte, m *Probe) ([]byte, error) {
	if m.Padding < 0 || m.Padding > MaxProbePadding {
		return nil, fmt.Errorf("%w: a probe with %d bytes, at most %d", ErrLimit, m.Padding, MaxProbePadding)
	}
	b = appendProcessID(appendProcessID(b, m.Primary), m.Replica)
	b = binary.LittleEndian.AppendUint64(b, m.Sequence)
	b = binary.LittleEndian.AppendUint16(b, uint16(m.Padding))
	return append(b, make([]byte, m.Padding)...), nil
}

func parseProbe(p []byte) (Message, error) {
	c := &cursor{b: p}
	m := &Probe{Primary: c.processID(), Replica: c.processID(), Sequence: c.u64(), Padding: int(c.u16())}
	if m.Padding > MaxProbePadding {
		return nil, fmt.Errorf("%w: a probe with %d bytes, at most %d", ErrLimit, m.Padding, MaxProbePadding)
	}
	c.bytes(uint64(m.Padding))
	return m, c.end("probe")
}
