package checkpoint

import (
	"encoding/binary"
	"fmt"
)

const (
	kindBlockQuery frameKind = 40
	kindBlockReply frameKind = 41
)

// BlockQuery asks the peer for the current content of a range of its disk, regardless of epoch. A zero-length query
// gets no reply: the primary sends it to announce that it supports queries.
type BlockQuery struct {
	ID   uint64
	Disk uint8
	BlockRange
	// Kind, Own and Other are those of the sender's cbt.Damage, or zero.
	Kind       uint8
	Own, Other uint64
}

// BlockReply answers a BlockQuery.
type BlockReply struct {
	ID       uint64
	Verified bool   // the range is a block, and matches the sender's checksum
	Damaged  bool   // the sender has recorded damage in the range
	Data     []byte // empty if the range is unreadable
}

func (*BlockQuery) kind() frameKind { return kindBlockQuery }
func (*BlockReply) kind() frameKind { return kindBlockReply }

func (m *BlockQuery) append(b []byte) []byte {
	le := binary.LittleEndian
	b = appendRange(append(le.AppendUint64(b, m.ID), m.Disk), m.BlockRange)
	return le.AppendUint64(le.AppendUint64(append(b, m.Kind), m.Own), m.Other)
}

func (m *BlockReply) append(b []byte) []byte {
	return append(append(binary.LittleEndian.AppendUint64(b, m.ID), boolByte(m.Verified), boolByte(m.Damaged)), m.Data...)
}

func parseBlockQuery(c *cursor) (Message, error) {
	m := &BlockQuery{ID: c.u64(), Disk: c.u8(), BlockRange: c.blockRange(), Kind: c.u8(), Own: c.u64(), Other: c.u64()}
	if err := m.check(MaxBlockBytes); err != nil && m.Bytes != 0 {
		return nil, err
	}
	return m, c.end("block query")
}

func parseBlockReply(c *cursor) (Message, error) {
	m := &BlockReply{ID: c.u64(), Verified: c.u8() != 0, Damaged: c.u8() != 0}
	if len(c.b) > MaxBlockBytes {
		return nil, fmt.Errorf("%w: a block reply of %d bytes, at most %d", ErrLimit, len(c.b), MaxBlockBytes)
	}
	m.Data = append([]byte(nil), c.bytes(uint64(len(c.b)))...)
	return m, c.end("block reply")
}
