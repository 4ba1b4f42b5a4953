package diskio

import (
	"sync"

	"github.com/pollux-ha/pollux/vmm/platform"
)

// Request buffers are pooled by size, because allocating and collecting one costs more than the I/O to the page cache.
// Large ones are platform chunks, which an Output that takes ownership recycles.
var buffers [platform.SizeClasses]sync.Pool // of *[]byte

// getBuffer returns at least n bytes, which may hold an earlier request's data.
func getBuffer(n int) *[]byte {
	class, size := platform.SizeClass(n)
	if size >= platform.MinChunkBytes {
		return new(platform.NewChunk(size))
	}
	if b, ok := buffers[class].Get().(*[]byte); ok {
		return b
	}
	return new(make([]byte, size))
}

func putBuffer(b *[]byte) {
	if class, size := platform.SizeClass(len(*b)); size < platform.MinChunkBytes {
		buffers[class].Put(b)
	} else {
		platform.RecycleChunk(*b)
	}
}

// written returns the data that a write has stored in the file but not yet reported. The result can be recycled only if
// it is all of the request's data.
func (r *Request) written() []byte {
	if r.buffer != nil && r.landed == 0 && r.moved == len(r.Data) {
		return (*r.buffer)[:r.moved]
	}
	return r.Data[:r.moved:r.moved]
}
