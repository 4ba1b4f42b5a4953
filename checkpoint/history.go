package checkpoint

import (
	"encoding/binary"
	"fmt"
	"math/bits"

	"github.com/zeebo/xxh3"

	"github.com/pollux-ha/pollux/internal/bulkcopy"
	"github.com/pollux-ha/pollux/vmm/platform"
)

// Network data appears in a stream several times and at any alignment: in a frame, a socket buffer, the application and
// the page cache. So both ends keep a history of the bytes that crossed last, and a deduplicated frame refers to it as
// LZ77 does. Its payload is a blob of
//
//	literal bytes | matches | number of matches u32 | kind of the original frame u8 | XXH3-128 of its payload
//
// Each match is: literal bytes before it u32, length u32, distance from the end of the history u32. Only literal bytes
// are added to the history.
const (
	kindDeduplicated frameKind = 48

	// historyBytes is the size of the replica's history, and the limit of the primary's.
	historyBytes = 16 << 20
	matchBytes   = 12
	trailerBytes = 4 + 1 + len(Digest{})
)

// history is a ring buffer whose size is a power of two.
type history struct {
	ring   []byte
	end    int // offset of the next byte
	filled int
}

func (h *history) add(b []byte) {
	for h.filled = min(h.filled+len(b), len(h.ring)); len(b) > 0; {
		n := bulkcopy.Page(h.ring[h.end:], b)
		h.end, b = (h.end+n)&(len(h.ring)-1), b[n:]
	}
}

// reserve grows the ring, so that adding n bytes wraps around only at its full size.
func (h *history) reserve(n int) {
	if size := min(1<<bits.Len(uint(h.filled+n)), historyBytes); size > len(h.ring) {
		if size > historyBytes/8 { // more steps would only make garbage
			size = historyBytes
		}
		ring := make([]byte, size)
		copy(ring, h.ring)
		h.ring = ring
	}
}

// read fills b with the bytes that start at a distance from the end.
func (h *history) read(b []byte, distance int) {
	n := bulkcopy.Page(b, h.ring[(h.end-distance)&(len(h.ring)-1):])
	copy(b[n:], h.ring)
}

// expand replaces a deduplicated frame with the original, and verifies that. f.payload is the content of the blob.
func (h *history) expand(f *LaneFrame) error {
	if len(f.payload) < trailerBytes {
		return fmt.Errorf("%w: a deduplicated frame is truncated", ErrCorrupt)
	}
	body, trailer := f.payload[:len(f.payload)-trailerBytes], cursor{b: f.payload[len(f.payload)-trailerBytes:]}
	tableBytes := int(trailer.u32()) * matchBytes
	if f.kind, f.sum = frameKind(trailer.u8()), trailer.digest(); tableBytes > len(body) || !f.kind.isBulk() {
		return fmt.Errorf("%w: a deduplicated frame of kind %d has %d of %d bytes of matches", ErrCorrupt, f.kind, len(body), tableBytes)
	}
	h.reserve(len(body))
	if f.payload = body[:len(body)-tableBytes]; tableBytes == 0 {
		h.add(f.payload)
	} else if err := h.resolve(f, body[len(f.payload):]); err != nil {
		return err
	}
	if xxh3.Hash128(f.payload).Bytes() != f.sum {
		return fmt.Errorf("%w: a deduplicated frame does not match its checksum", ErrCorrupt)
	}
	return nil
}

// resolve replaces f's literal bytes with a new buffer that also has the matches.
func (h *history) resolve(f *LaneFrame, table []byte) error {
	literals, size := f.payload, len(f.payload)
	for at := 0; at < len(table); at += matchBytes {
		size += int(binary.LittleEndian.Uint32(table[at+4:]))
	}
	if size > maxPayload {
		return fmt.Errorf("%w: a deduplicated frame of %d bytes, at most %d", ErrLimit, size, maxPayload)
	}
	whole := platform.NewChunk(size)
	rest := whole
	for c := (cursor{b: table}); len(c.b) > 0; {
		before, length, distance := int(c.u32()), int(c.u32()), int(c.u32())
		if before > len(literals) || length > distance || distance > min(h.filled+before, len(h.ring)) {
			return fmt.Errorf("%w: a match of %d bytes at distance %d is outside of the history", ErrCorrupt, length, distance)
		}
		h.add(literals[:before])
		rest, literals = rest[copy(rest, literals[:before]):], literals[before:]
		h.read(rest[:length], distance)
		rest = rest[length:]
	}
	h.add(literals)
	copy(rest, literals)
	platform.RecycleChunk(f.buffer)
	f.buffer, f.payload = whole, whole
	return nil
}
