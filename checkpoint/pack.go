package checkpoint

import (
	"encoding/binary"
	"fmt"

	"github.com/klauspost/compress/s2"

	"github.com/pollux-ha/pollux/vmm/platform"
)

// The large parts of an epoch are sent as blobs: coding u8, uncompressed length u32, and the content, either plain or
// as one S2 block.
const (
	codingPlain = 0
	codingS2    = 1
	// minCompressBytes is the length, in bytes, below which compression is not worthwhile.
	minCompressBytes = 256
	// minBulkBytes is the length, in bytes, up to which sending is almost always faster than compressing and
	// decompressing. It takes half a millisecond at 1 Gbit/s.
	minBulkBytes = 64 << 10
)

// Compression selects which parts of an epoch are compressed.
type Compression byte

const (
	CompressAll   Compression = iota // everything that shrinks: the link delays even small parts
	CompressBulk                     // only large parts
	CompressNever                    // nothing: the link is as fast as the encoder
)

// packer compresses blobs of one kind, with exponential backoff. If a blob does not shrink by an eighth, the following
// ones are sent plain without an attempt, twice as many after each consecutive failure. Compression therefore costs
// almost nothing where it does not help.
type packer struct {
	mode    Compression
	backoff backoff
	buf     []byte
}

// pack encodes content as a blob. It appends the header to dst. The body is valid until the next call.
func (p *packer) pack(dst, content []byte) (head, body []byte) {
	wanted := p.mode == CompressAll && len(content) >= minCompressBytes || p.mode == CompressBulk && len(content) > minBulkBytes
	if wanted && p.backoff.try() {
		if need := s2.MaxEncodedLen(len(content)); cap(p.buf) < need {
			p.buf = make([]byte, need)
		}
		packed := s2.Encode(p.buf[:cap(p.buf)], content)
		if p.backoff.record(len(packed) <= len(content)-len(content)/8) {
			return blobHeader(dst, codingS2, len(content)), packed
		}
	}
	return blobHeader(dst, codingPlain, len(content)), content
}

func blobHeader(dst []byte, coding byte, n int) []byte {
	return binary.LittleEndian.AppendUint32(append(dst, coding), uint32(n))
}

// unpack returns the content of a blob that fills the rest of c, using buf where it must decompress.
// The content is valid until c's payload or buf is reused. limit bounds its length.
func unpack(c *cursor, buf *[]byte, limit int) ([]byte, error) {
	coding, n := c.u8(), c.u32()
	if c.short {
		return nil, fmt.Errorf("%w: blob header is truncated", ErrCorrupt)
	}
	if uint64(n) > uint64(limit) {
		return nil, fmt.Errorf("%w: blob of %d bytes, at most %d", ErrLimit, n, limit)
	}
	body := c.bytes(uint64(len(c.b)))
	switch coding {
	case codingPlain:
		if len(body) != int(n) {
			return nil, fmt.Errorf("%w: uncompressed blob of %d bytes declares %d", ErrCorrupt, len(body), n)
		}
		return body, nil
	case codingS2:
		if got, err := s2.DecodedLen(body); err != nil || got != int(n) {
			return nil, fmt.Errorf("%w: S2 block does not hold the %d bytes that it should", ErrCorrupt, n)
		}
		if cap(*buf) < int(n) {
			*buf = platform.NewChunk(int(n))
		}
		content, err := s2.Decode((*buf)[:n], body)
		if err != nil {
			return nil, fmt.Errorf("%w: %w", ErrCorrupt, err)
		}
		return content, nil
	}
	return nil, fmt.Errorf("%w: unknown blob coding %d", ErrCorrupt, coding)
}
