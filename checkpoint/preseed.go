package checkpoint

import (
	"bytes"
	"encoding/binary"
	"fmt"
)

const (
	kindPreseed  frameKind = 27
	kindDiskData frameKind = 28
)

// MaxDataBytes bounds the range of one DiskData.
const MaxDataBytes = 1 << 20

// Preseed opens a connection for pre-seeding instead of a stream: it copies the disks to a future replica while another
// host is still the replica. The response is a Welcome. The fields for memory and boot files are ignored.
type Preseed struct{ Hello }

// DiskData is a pre-seeded range of a disk: either data, or zeros that need no disk space.
type DiskData struct{ DiskWrite }

func (*Preseed) kind() frameKind  { return kindPreseed }
func (*DiskData) kind() frameKind { return kindDiskData }

func (m *DiskData) check() error {
	switch {
	case m.Offset < 0 || m.Zeros < 0 || (m.Zeros == 0) == (len(m.Data) == 0):
		return fmt.Errorf("%w: %d bytes and %d zeros at %d of a disk", ErrCorrupt, len(m.Data), m.Zeros, m.Offset)
	case m.Zeros > MaxDataBytes || len(m.Data) > MaxDataBytes:
		return fmt.Errorf("%w: a range of a disk has more than %d bytes", ErrLimit, MaxDataBytes)
	}
	return nil
}

func appendDiskData(b []byte, m *DiskData) ([]byte, error) {
	b = binary.LittleEndian.AppendUint64(append(b, m.Disk), uint64(m.Offset))
	b = binary.LittleEndian.AppendUint64(b, uint64(m.Zeros))
	return append(b, m.Data...), m.check()
}

func parseDiskData(p []byte) (Message, error) {
	c := &cursor{b: p}
	m := &DiskData{DiskWrite{Disk: c.u8(), Offset: int64(c.u64()), Zeros: int64(c.u64())}}
	if m.Unmap = m.Zeros != 0; len(c.b) > 0 {
		m.Data = bytes.Clone(c.bytes(uint64(len(c.b))))
	}
	if err := c.end("range of a disk"); err != nil {
		return nil, err
	}
	return m, m.check()
}
