package perf

import (
	"fmt"
	"os"
	"sync/atomic"
	"unsafe"

	"golang.org/x/sys/unix"
)

// ringPages is the number of data pages in a ring, a power of two. They hold a few thousand samples.
const ringPages = 256

// ring is the ring buffer for one CPU's samples.
type ring struct {
	fd   int
	mem  []byte
	head *unix.PerfEventMmapPage
	data []byte
}

func newRing(fd int) (*ring, error) {
	page := os.Getpagesize()
	mem, err := unix.Mmap(fd, 0, (1+ringPages)*page, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	if err != nil {
		return nil, fmt.Errorf("map the buffer for samples: %w", err)
	}
	return &ring{fd: fd, mem: mem, head: (*unix.PerfEventMmapPage)(unsafe.Pointer(&mem[0])), data: mem[page:]}, nil
}

// drain calls take for each pending record, and frees their space.
func (r *ring) drain(take func(record []byte)) {
	end, at := atomic.LoadUint64(&r.head.Data_head), r.head.Data_tail
	size := uint64(len(r.data))
	b := make([]byte, end-at)
	from := at % size
	n := copy(b, r.data[from:])
	copy(b[n:], r.data)
	atomic.StoreUint64(&r.head.Data_tail, end)
	for len(b) >= headerBytes {
		n := recordBytes(b)
		if n < headerBytes || n > len(b) {
			return // malformed, so the rest cannot be parsed either
		}
		take(b[:n])
		b = b[n:]
	}
}

func (r *ring) close() {
	_ = unix.Munmap(r.mem) // cannot fail on a valid mapping
	unix.Close(r.fd)
}
