package checkpoint

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/zeebo/xxh3"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/vmm/platform"
)

// The payload of a large Ethernet frame from the guest is also in its socket buffers or page cache, which the replica
// has. Such a frame is sent as references to those pages.

const (
	// frameOfPieces is set in the length of a held frame that consists of pieces.
	frameOfPieces = 1 << 31
	// searchBytes is how far past one page the search for the next extends: enough to skip the end of one buffer and
	// the start of another.
	searchBytes = 2 * PageSize
	// maxFalseHeads limits the comparisons in a search through repetitive data.
	maxFalseHeads = 8
	headBits      = 14
)

// headIndex finds recently cached pages by their first word. They can be at any offset in a frame, and computing a CRC
// at each offset would be too expensive.
type headIndex [1 << headBits]struct{ tag, page uint32 }

func headHash(b []byte) (bucket, tag uint32) {
	h := (binary.LittleEndian.Uint64(b) + 1) * 0x9e3779b97f4a7c15
	return uint32(h >> (64 - headBits)), uint32(h >> 16)
}

// add ignores a page that starts with zeros, because the headers of a frame would match it many times.
func (x *headIndex) add(page uint32, content []byte) {
	if binary.LittleEndian.Uint64(content) == 0 {
		return
	}
	bucket, tag := headHash(content)
	x[bucket].tag, x[bucket].page = tag, page
}

// search returns the offset and index of a cached page near the start of data. If there is none, it returns len(data)
// and notCached.
func (f *finder) search(data []byte) (at int, page uint32) {
	if len(data) < PageSize {
		return len(data), notCached
	}
	if page := f.find(data[:PageSize]); page != notCached {
		return 0, page
	}
	for last, tries := min(len(data)-PageSize, searchBytes), 0; at <= last && tries < maxFalseHeads; at++ {
		bucket, tag := headHash(data[at:])
		if e := f.heads[bucket]; e.tag == tag && f.slot(e.page) >= 0 {
			if tries++; f.holds(f.slot(e.page), data[at:at+PageSize]) {
				return at, e.page
			}
		}
	}
	return len(data), notCached
}

// appendPieces appends a frame as pieces. Each piece is a length u32 and that many literal bytes, followed, unless the
// frame is complete, by a page index u32 and that page's XXH3-64.
func (c *pageCache) appendPieces(b []byte, f Frame) []byte {
	le := binary.LittleEndian
	if c.reindex(); c.heads == nil {
		c.heads = new(headIndex)
	}
	b = le.AppendUint32(append(le.AppendUint64(b, uint64(f.Epoch)), f.NIC), uint32(len(f.Data))|frameOfPieces)
	pages := finder{pageCache: c}
	for data := f.Data; len(data) > 0; {
		at, page := pages.search(data)
		b, data = append(le.AppendUint32(b, uint32(at)), data[:at]...), data[at:]
		if page != notCached {
			b, data = le.AppendUint64(le.AppendUint32(b, page), xxh3.Hash(data[:PageSize])), data[PageSize:]
		}
	}
	return b
}

// heldFrames reads a part with held frames.
func (r *Reader) heldFrames(c *cursor) error {
	body, err := unpack(c, &r.unpacked, maxPayload)
	if err != nil {
		return err
	}
	for c = (&cursor{b: body}); len(c.b) > 0 && !c.short; {
		f, length := Frame{Epoch: raftstate.Epoch(c.u64()), NIC: c.u8()}, c.u32()
		n := int(length &^ frameOfPieces)
		if r.frameBytes += int64(frameNumberBytes + 4 + n); n > MaxFrameBytes || r.frameBytes > r.limits.OutputBytes {
			return fmt.Errorf("%w: an Ethernet frame of %d bytes, or more than %d bytes of frames in one epoch", ErrLimit, n, r.limits.OutputBytes)
		}
		intact := true
		if length&frameOfPieces == 0 {
			f.Data = r.slab.Keep(c.bytes(uint64(n)))
		} else {
			f.Data = platform.NewChunk(n)
			if intact, err = r.pieces(c, f.Data); err != nil {
				return err
			}
		}
		if intact { // otherwise it is ordinary packet loss, should the primary fail before sending it
			r.epoch.Frames = append(r.epoch.Frames, f)
		}
	}
	return c.end("a list of frames")
}

// pieces decodes the pieces of a frame. The frame is not intact if it refers to a page that is damaged on this host.
func (r *Reader) pieces(c *cursor, frame []byte) (intact bool, err error) {
	for intact = true; len(frame) > 0 && !c.short; frame = frame[PageSize:] {
		literal := c.bytes(uint64(c.u32()))
		if rest := len(frame) - len(literal); rest != 0 && rest < PageSize {
			return false, fmt.Errorf("%w: a piece exceeds its Ethernet frame", ErrCorrupt)
		}
		if frame = frame[copy(frame, literal):]; len(frame) == 0 {
			break
		}
		index, sum := c.u32(), c.u64()
		if err := r.copyPage(frame[:PageSize], index); err != nil && !errors.Is(err, ErrPageLost) {
			return false, err
		}
		intact = intact && xxh3.Hash(frame[:PageSize]) == sum
	}
	return intact, nil
}
