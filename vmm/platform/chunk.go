package platform

import "sync"

// ChunkBytes is the size of the pieces in which a disk is copied to a replica.
const ChunkBytes = 256 << 10

// chunk is pooled, because a copy would otherwise run the garbage collector many times a second, which delays the guest.
// The extra byte of capacity distinguishes it from buffers that must not be recycled.
type chunk [ChunkBytes + 1]byte

var chunks = sync.Pool{New: func() any { return new(chunk) }}

// NewChunk returns a buffer of n bytes with undefined content.
func NewChunk(n int) []byte {
	if n != ChunkBytes {
		return make([]byte, n)
	}
	return chunks.Get().(*chunk)[:n]
}

// RecycleChunk lets NewChunk reuse a buffer that it has returned, and ignores any other. Nobody may use b afterwards.
func RecycleChunk(b []byte) {
	if len(b) == ChunkBytes && cap(b) == len(chunk{}) {
		chunks.Put((*chunk)(b[:cap(b)]))
	}
}
