package pair

import (
	"bytes"
	"encoding/binary"
	"slices"

	"github.com/pollux-ha/pollux/vmm/memory"
)

// The guest uses a part of its memory and of its disk: each page and each block holds a number, in a form that takes all of it.
const (
	ramBytes   = memory.MinSize
	usedPages  = 64
	usedBlocks = 24
	blockBytes = 4096
	blockStep  = 64 << 10 // from one used block to the next: a region of the record of changes
	diskBytes  = usedBlocks * blockStep
	sector     = 512
)

// guestState is the guest after one of its steps. States are immutable: a guest that resumes from an earlier one
// creates a branch.
type guestState struct {
	id, serial uint64
	prev       *guestState
	ram        [usedPages]uint32
	disk       [usedBlocks]uint32 // by the writes that were completed
	flight     []write            // not completed yet
	speaks     bool               // it has sent a frame with its id
	durable    *guestState        // the newest one whose disk the guest knows to survive a loss of power
}

type write struct {
	block int
	value uint32
}

// has reports whether o is m or one of its ancestors.
func (m *guestState) has(o *guestState) bool {
	for ; m != nil && m.serial >= o.serial; m = m.prev {
		if m == o {
			return true
		}
	}
	return false
}

func (m *guestState) writing(block int) bool {
	return slices.ContainsFunc(m.flight, func(w write) bool { return w.block == block })
}

// maybe reports whether a block may hold a value: the completed one, or one in flight.
func (m *guestState) maybe(block int, value uint32) bool {
	return m.disk[block] == value || slices.Contains(m.flight, write{block, value})
}

// blockAt is where a used block lies.
func blockAt(block int) int64 { return int64(block)*blockStep + int64(block%7)*blockBytes }

// fillPage writes what a page holds. Two contents of a page differ in few places, as a rule.
func fillPage(p []byte, page int, value uint32) {
	if value == 0 {
		clear(p)
		return
	}
	le := binary.LittleEndian
	for i := 0; i < len(p); i += 8 {
		le.PutUint64(p[i:], uint64(page+1)*0x9e3779b97f4a7c15+uint64(i/64))
	}
	le.PutUint32(p, value)
	le.PutUint32(p[64+4*(value%900):], ^value)
}

// bulkReplyBytes is the size of every eighth reply, which makes the stream deduplicate its frames.
const bulkReplyBytes = 8 + memory.PageSize

// replyFrame returns the frame that the guest sends in a state.
func replyFrame(id uint64) []byte {
	frame := binary.LittleEndian.AppendUint64(nil, id)
	if id%8 == 0 {
		frame = append(frame, make([]byte, bulkReplyBytes-len(frame))...)
		fillPage(frame[8:], int(id/8%4), uint32(id))
	}
	return frame
}

func isReply(frame []byte) bool { return len(frame) == 8 || len(frame) == bulkReplyBytes }

// pageValue is the value of a page; ok: it is whole.
func pageValue(p []byte, page int) (value uint32, ok bool) {
	value = binary.LittleEndian.Uint32(p)
	var want [memory.PageSize]byte
	fillPage(want[:], page, value)
	return value, bytes.Equal(p, want[:])
}

func fillBlock(p []byte, value uint32) {
	for i := 0; i < len(p); i += 4 {
		binary.LittleEndian.PutUint32(p[i:], value)
	}
}

// blockValue is the value of a block; ok: it is whole.
func blockValue(p []byte) (value uint32, ok bool) {
	value = binary.LittleEndian.Uint32(p)
	var want [blockBytes]byte
	fillBlock(want[:len(p)], value)
	return value, bytes.Equal(p, want[:len(p)])
}
