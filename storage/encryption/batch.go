package encryption

import (
	"io"
	"slices"
	"sync"
)

// The sizes of a chunk in the age format.
const plainChunk, sealedChunk = 64 << 10, 64<<10 + 16

// batchedFile lets a read of many chunks take one request to the file. age asks for them one by one.
type batchedFile struct {
	io.ReaderAt
	payload int64 // the offset of the first chunk

	mu      sync.RWMutex
	batches []*batch // of the reads in progress
}

type batch struct {
	offset int64
	data   []byte
}

var batchPool = sync.Pool{New: func() any { return new(batch) }}

func chunks(plaintextBytes int64) int64 { return (plaintextBytes + plainChunk - 1) / plainChunk }

// prefetch keeps the ciphertext of a range of the plaintext until release is called.
func (f *batchedFile) prefetch(from, end int64) (release func()) {
	b, size := batchPool.Get().(*batch), int(chunks(end)-from/plainChunk)*sealedChunk
	b.offset, b.data = f.payload+from/plainChunk*sealedChunk, slices.Grow(b.data[:0], size)[:size]
	n, _ := f.ReaderAt.ReadAt(b.data, b.offset) // what is missing is read again, and fails then
	b.data = b.data[:n]
	f.mu.Lock()
	defer f.mu.Unlock()
	f.batches = append(f.batches, b)
	return func() {
		f.mu.Lock()
		defer f.mu.Unlock()
		f.batches = slices.DeleteFunc(f.batches, func(other *batch) bool { return other == b })
		batchPool.Put(b)
	}
}

func (f *batchedFile) ReadAt(p []byte, off int64) (int, error) {
	f.mu.RLock()
	for _, b := range f.batches {
		if at := off - b.offset; at >= 0 && at+int64(len(p)) <= int64(len(b.data)) {
			defer f.mu.RUnlock()
			return copy(p, b.data[at:]), nil
		}
	}
	f.mu.RUnlock()
	return f.ReaderAt.ReadAt(p, off)
}
