package platform

import (
	"math/bits"
	"sync"
)

// ChunkBytes is the size of the pieces in which a disk is copied to a replica.
const ChunkBytes = 256 << 10

// MinChunkBytes is the size from which NewChunk reuses buffers. Those are aligned to pages.
const MinChunkBytes = 32 << 10

const (
	sectorBytes = 512
	classBits   = 3 // 1<<classBits sizes from one power of two to the next
	// SizeClasses is the number of classes that SizeClass returns.
	SizeClasses = bits.UintSize << classBits
)

// chunks are pooled, because bulk I/O would otherwise run the garbage collector many times a second, which delays the
// guest. An extra byte of capacity distinguishes them from buffers that must not be recycled.
var chunks [SizeClasses]sync.Pool // of *[]byte

// SizeClass returns the pool for n bytes, and the size of its buffers. That is at most an eighth more than the whole
// sectors of n, since the limits on requests in flight and on mirrored writes count only the bytes in use.
func SizeClass(n int) (class, size int) {
	last := max(n-1, 0) / sectorBytes
	shift := max(bits.Len(uint(last))-classBits-1, 0)
	return shift<<classBits + last>>shift, (last>>shift + 1) << shift * sectorBytes
}

// NewChunk returns a buffer of n bytes with undefined content.
func NewChunk(n int) []byte {
	if n < MinChunkBytes {
		return make([]byte, n)
	}
	class, size := SizeClass(n)
	if b, ok := chunks[class].Get().(*[]byte); ok {
		return (*b)[:n]
	}
	return make([]byte, n, size+1)
}

// RecycleChunk lets NewChunk reuse a buffer that it has returned, and ignores any other. b must not be used afterwards.
// Code that passes on a part of a chunk must clip its capacity.
func RecycleChunk(b []byte) {
	if class, size := SizeClass(len(b)); len(b) >= MinChunkBytes && cap(b) == size+1 {
		chunks[class].Put(new(b))
	}
}
