package checkpoint

import (
	"encoding/binary"
	"fmt"
	"math/bits"
	"slices"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

const (
	kindDiskBase    frameKind = 20
	kindPartialBase frameKind = 43
	kindDigestFlow  frameKind = 44
	kindDiskChanges frameKind = 21
)

// MaxRegionWords bounds the bitmaps of one DiskChanges: with regions of 4 MiB they cover 120 TiB.
const MaxRegionWords = 500_000

// BaseID identifies a state of all of a guest's disks that both hosts have held (see replica/writeintent). The zero
// value means none.
type BaseID [16]byte

// IsZero reports whether b identifies no base.
func (b BaseID) IsZero() bool { return b == BaseID{} }

// DiskBase identifies a base. From the replica, it means that its disks match that base except for the regions in its
// write-intent record. From the primary, it means that once the replica's disks have reached the end of Epoch, the
// replica may start a new record with this base.
type DiskBase struct {
	Base  BaseID
	Epoch raftstate.Epoch
}

// PartialBase is a DiskBase that the primary sends during a sync, so that the sync can resume from it. The replica's
// new record keeps the regions that remain to be synchronized.
type PartialBase struct {
	DiskBase
	Synced []int64 // for each disk, the offset below which the sync is complete as of Epoch
}

// DigestFlow pauses or resumes the replica's DiskDigests. The primary can't just stop reading them, because
// acknowledgements arrive on the same connection.
type DigestFlow struct{ Pause bool }

// DiskChanges lists the regions of the primary's disks that were written since a base. The replica sends digests of
// those regions and of the ones it has written itself. If Base is zero, all digests are needed, and Why explains why
// the primary's record does not reach back to the replica's base.
type DiskChanges struct {
	Base        BaseID
	Why         string
	RegionBytes uint32
	Disks       [][]uint64 // for each disk a bitmap of its regions
}

// Has reports whether a region of a disk was written.
func (m *DiskChanges) Has(disk int, region int64) bool {
	words := m.Disks[disk]
	return region/64 < int64(len(words)) && words[region/64]&(1<<(region%64)) != 0
}

// Next returns the first written region of a disk in [from, end), or else end.
func (m *DiskChanges) Next(disk int, from, end int64) int64 {
	for words := m.Disks[disk]; from < end && from/64 < int64(len(words)); from += 64 - from%64 {
		if word := words[from/64] >> (from % 64); word != 0 {
			return min(from+int64(bits.TrailingZeros64(word)), end)
		}
	}
	return end
}

// Touches reports whether any of the bytes [from, to) of a disk is in a written region.
func (m *DiskChanges) Touches(disk int, from, to int64) bool {
	region := int64(m.RegionBytes)
	end := (to + region - 1) / region
	return m.Next(disk, from/region, end) < end
}

func (*DiskBase) kind() frameKind    { return kindDiskBase }
func (*PartialBase) kind() frameKind { return kindPartialBase }
func (*DigestFlow) kind() frameKind  { return kindDigestFlow }
func (*DiskChanges) kind() frameKind { return kindDiskChanges }

// appendBaseMessage is appendMessage for the messages that negotiate a resync from a common base.
func appendBaseMessage(b []byte, m Message) ([]byte, error) {
	le := binary.LittleEndian
	switch m := m.(type) {
	case *DiskBase:
		b = le.AppendUint64(append(b, m.Base[:]...), uint64(m.Epoch))
	case *DigestFlow:
		b = append(b, boolByte(m.Pause))
	case *PartialBase:
		b = append(le.AppendUint64(append(b, m.Base[:]...), uint64(m.Epoch)), byte(len(m.Synced)))
		for _, offset := range m.Synced {
			b = le.AppendUint64(b, uint64(offset))
		}
	case *DiskChanges:
		if len(m.Disks) > maxDisks {
			return nil, fmt.Errorf("%w: %d disks, at most %d", ErrLimit, len(m.Disks), maxDisks)
		}
		b = appendString(append(b, m.Base[:]...), m.Why)
		b = le.AppendUint32(b, m.RegionBytes)
		b = append(b, byte(len(m.Disks)))
		for _, words := range m.Disks {
			b = slices.Grow(le.AppendUint32(b, uint32(len(words))), 8*len(words))
			for _, w := range words {
				b = le.AppendUint64(b, w)
			}
		}
		if len(b) > maxPayload {
			return nil, fmt.Errorf("%w: %d bytes of changed disk regions in one message", ErrLimit, len(b))
		}
	}
	return b, nil
}

// parseBaseMessage is parseMessage for the messages that negotiate a resync from a common base.
func parseBaseMessage(k frameKind, p []byte) (Message, error) {
	c := &cursor{b: p}
	if k == kindDiskBase {
		m := &DiskBase{Base: BaseID(c.digest()), Epoch: raftstate.Epoch(c.u64())}
		return m, c.end("base of disks")
	}
	if k == kindDigestFlow {
		m := &DigestFlow{Pause: c.u8() != 0}
		return m, c.end("digest flow")
	}
	if k == kindPartialBase {
		m := &PartialBase{DiskBase: DiskBase{Base: BaseID(c.digest()), Epoch: raftstate.Epoch(c.u64())}}
		for range c.u8() {
			m.Synced = append(m.Synced, int64(c.u64()))
		}
		if len(m.Synced) == 0 || slices.Min(m.Synced) < 0 {
			return nil, fmt.Errorf("%w: a partial base with the offsets %v", ErrCorrupt, m.Synced)
		}
		return m, c.end("partial base")
	}
	m := &DiskChanges{Base: BaseID(c.digest()), Why: c.str(), RegionBytes: c.u32()}
	disks := c.u8()
	if disks > maxDisks {
		return nil, fmt.Errorf("%w: changes of %d disks", ErrLimit, disks)
	}
	for range disks {
		words := c.bytes(8 * uint64(c.u32()))
		list := make([]uint64, len(words)/8)
		for i := range list {
			list[i] = binary.LittleEndian.Uint64(words[8*i:])
		}
		m.Disks = append(m.Disks, list)
	}
	return m, c.end("changes of disks")
}
