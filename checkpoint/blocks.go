package checkpoint

import (
	"encoding/binary"
	"fmt"

	"github.com/zeebo/xxh3"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

const (
	// MaxBlockBytes bounds the disk range of a BlocksWanted, and a checksummed range in BlockSums.
	MaxBlockBytes = 64 << 10
	// MaxBlockRanges bounds the number of ranges in one BlockSums or BlocksLost.
	MaxBlockRanges = 64
	// MaxRangeBytes bounds a range of zeros in BlockSums, and any range in BlocksLost.
	MaxRangeBytes = 4 << 20
)

// BlocksWanted asks the replica for a disk range that the primary can no longer read, as of Epoch or later. The
// response is a BlocksCopy.
type BlocksWanted struct {
	ID     uint64 // request ID, echoed in the response
	Epoch  raftstate.Epoch
	Disk   uint8
	Offset int64
	Bytes  int // at most MaxBlockBytes
}

// BlocksCopy is a range of the replica's disk as of Epoch, the latest epoch it held when the request arrived.
type BlocksCopy struct {
	ID    uint64
	Epoch raftstate.Epoch
	Data  []byte // empty if the replica can't supply it
}

// BlockRange is a range of a disk.
type BlockRange struct {
	Offset int64
	Bytes  int
}

// BlockSum describes the content of a range: either up to MaxRangeBytes of zeros, or up to MaxBlockBytes of data with a
// checksum.
type BlockSum struct {
	BlockRange
	Zero bool
	Sum  uint64 // XXH3-64
}

// SumBlocks returns the BlockSum of a range that holds data.
func SumBlocks(offset int64, data []byte) BlockSum {
	return BlockSum{BlockRange: BlockRange{offset, len(data)}, Sum: xxh3.Hash(data)}
}

// BlockSums carries checksums of disk ranges as of Epoch, so that the replica can detect silent corruption of its disk.
// It is sent after that epoch and before the next.
type BlockSums struct {
	Epoch  raftstate.Epoch
	Disk   uint8
	Ranges []BlockSum
}

// BlocksLost asks the primary to resend disk ranges that the replica can't read or, if Differs is set, that differ from
// the primary's.
type BlocksLost struct {
	Disk    uint8
	Differs bool
	Ranges  []BlockRange
}

func (*BlockSums) kind() frameKind    { return kindBlockSums }
func (*BlocksLost) kind() frameKind   { return kindBlocksLost }
func (*BlocksWanted) kind() frameKind { return kindBlocksWanted }
func (*BlocksCopy) kind() frameKind   { return kindBlocksCopy }

// appendBlockMessage is appendMessage for the messages about ranges of disks.
func appendBlockMessage(b []byte, m Message) ([]byte, error) {
	le := binary.LittleEndian
	switch m := m.(type) {
	case *BlocksWanted:
		if m.Bytes <= 0 || m.Bytes > MaxBlockBytes {
			return nil, fmt.Errorf("%w: %d bytes of a disk are wanted, at most %d", ErrLimit, m.Bytes, MaxBlockBytes)
		}
		b = le.AppendUint64(le.AppendUint64(b, m.ID), uint64(m.Epoch))
		b = le.AppendUint64(append(b, m.Disk), uint64(m.Offset))
		b = le.AppendUint32(b, uint32(m.Bytes))
	case *BlocksCopy:
		if len(m.Data) > MaxBlockBytes {
			return nil, fmt.Errorf("%w: a copy of %d bytes of a disk, at most %d", ErrLimit, len(m.Data), MaxBlockBytes)
		}
		b = le.AppendUint64(le.AppendUint64(b, m.ID), uint64(m.Epoch))
		b = le.AppendUint32(b, uint32(len(m.Data)))
		b = append(le.AppendUint64(b, xxh3.Hash(m.Data)), m.Data...)
	case *BlockSums:
		if err := checkRanges(len(m.Ranges)); err != nil {
			return nil, err
		}
		b = append(le.AppendUint64(b, uint64(m.Epoch)), m.Disk)
		b = le.AppendUint16(b, uint16(len(m.Ranges)))
		for _, r := range m.Ranges {
			if err := r.check(r.maxBytes()); err != nil {
				return nil, err
			}
			b = append(appendRange(b, r.BlockRange), boolByte(r.Zero))
			b = le.AppendUint64(b, r.Sum)
		}
	case *BlocksLost:
		if err := checkRanges(len(m.Ranges)); err != nil {
			return nil, err
		}
		b = le.AppendUint16(append(b, m.Disk, boolByte(m.Differs)), uint16(len(m.Ranges)))
		for _, r := range m.Ranges {
			if err := r.check(MaxRangeBytes); err != nil {
				return nil, err
			}
			b = appendRange(b, r)
		}
	}
	return b, nil
}

func appendRange(b []byte, r BlockRange) []byte {
	return binary.LittleEndian.AppendUint32(binary.LittleEndian.AppendUint64(b, uint64(r.Offset)), uint32(r.Bytes))
}

func (c *cursor) blockRange() BlockRange {
	return BlockRange{Offset: int64(c.u64()), Bytes: int(c.u32())}
}

// maxBytes returns the maximum length of the range, in bytes.
func (s BlockSum) maxBytes() int {
	if s.Zero {
		return MaxRangeBytes
	}
	return MaxBlockBytes
}

func (r BlockRange) check(limit int) error {
	if r.Bytes > limit {
		return fmt.Errorf("%w: a range of %d bytes of a disk, at most %d", ErrLimit, r.Bytes, limit)
	}
	if r.Offset < 0 || r.Bytes <= 0 {
		return fmt.Errorf("%w: %d bytes at %d of a disk", ErrCorrupt, r.Bytes, r.Offset)
	}
	return nil
}

func checkRanges(n int) error {
	if n == 0 || n > MaxBlockRanges {
		return fmt.Errorf("%w: %d ranges of a disk in one message, 1 to %d", ErrLimit, n, MaxBlockRanges)
	}
	return nil
}

// parseBlockMessage is parseMessage for the messages about ranges of disks.
func parseBlockMessage(k frameKind, p []byte) (Message, error) {
	c := &cursor{b: p}
	switch k {
	case kindBlocksWanted:
		m := &BlocksWanted{ID: c.u64(), Epoch: raftstate.Epoch(c.u64()), Disk: c.u8(), Offset: int64(c.u64())}
		n := c.u32()
		if n > MaxBlockBytes {
			return nil, fmt.Errorf("%w: %d bytes of a disk are wanted, at most %d", ErrLimit, n, MaxBlockBytes)
		}
		if (n == 0 || m.Offset < 0) && !c.short {
			return nil, fmt.Errorf("%w: %d bytes at %d of a disk are wanted", ErrCorrupt, n, m.Offset)
		}
		m.Bytes = int(n)
		return m, c.end("request for a range of a disk")
	case kindBlocksCopy:
		m := &BlocksCopy{ID: c.u64(), Epoch: raftstate.Epoch(c.u64())}
		n, sum := c.u32(), c.u64()
		if n > MaxBlockBytes {
			return nil, fmt.Errorf("%w: a copy of %d bytes of a disk, at most %d", ErrLimit, n, MaxBlockBytes)
		}
		m.Data = append([]byte(nil), c.bytes(uint64(n))...)
		if !c.short && xxh3.Hash(m.Data) != sum {
			return nil, fmt.Errorf("%w: checksum mismatch in a disk range", ErrCorrupt)
		}
		return m, c.end("copy of a range of a disk")
	case kindBlockSums:
		m := &BlockSums{Epoch: raftstate.Epoch(c.u64()), Disk: c.u8()}
		n := int(c.u16())
		if err := checkRanges(n); err != nil && !c.short {
			return nil, err
		}
		for range n {
			r := BlockSum{BlockRange: c.blockRange(), Zero: c.u8() != 0, Sum: c.u64()}
			if c.short {
				break
			}
			if err := r.check(r.maxBytes()); err != nil {
				return nil, err
			}
			m.Ranges = append(m.Ranges, r)
		}
		return m, c.end("sums of a disk")
	case kindBlocksLost:
		m := &BlocksLost{Disk: c.u8(), Differs: c.u8() != 0}
		n := int(c.u16())
		if err := checkRanges(n); err != nil && !c.short {
			return nil, err
		}
		for range n {
			r := c.blockRange()
			if c.short {
				break
			}
			if err := r.check(MaxRangeBytes); err != nil {
				return nil, err
			}
			m.Ranges = append(m.Ranges, r)
		}
		return m, c.end("list of lost ranges of a disk")
	}
	return nil, fmt.Errorf("%w: unknown frame kind %d", ErrCorrupt, k)
}
