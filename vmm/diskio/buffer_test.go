package diskio

import (
	"bytes"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/vmm/platform"
	"github.com/pollux-ha/pollux/vmm/platform/platformtest"
)

func TestSizeClasses(t *testing.T) {
	sizes := map[int]int{}
	for n := 0; n <= 2*MaxHeldBytes; n += 512 / 2 {
		class, size := platform.SizeClass(n)
		if size < n || size > n+n/8+512 {
			t.Fatalf("%d bytes get a buffer of %d", n, size)
		}
		if back, _ := platform.SizeClass(size); back != class || sizes[class] != 0 && sizes[class] != size {
			t.Fatalf("a buffer of %d bytes comes from pool %d, which has %d, and returns to %d", size, class, sizes[class], back)
		}
		sizes[class] = size
	}
}

// nullFile drops what is written. If full is set, the next write lands only half.
type nullFile struct {
	File
	full atomic.Bool
}

func (f *nullFile) ReadAt(p []byte, _ int64) (int, error) { clear(p); return len(p), nil }

func (f *nullFile) Sync() error { return nil }

func (f *nullFile) WriteAt(p []byte, _ int64) (int, error) {
	if f.full.Swap(false) {
		return len(p) / 2, syscall.ENOSPC
	}
	return len(p), nil
}

// rig executes one request at a time.
type rig struct {
	*platformtest.Machine
	file nullFile
	q    *Queue
	done chan struct{}
}

func newRig(t *testing.T) *rig {
	r := &rig{Machine: platformtest.New(t, 1<<20), done: make(chan struct{}, 1)}
	r.q = NewQueue(r.Machine, Config{File: &r.file}, Device{Finish: func([]*Request) { r.done <- struct{}{} }, Refill: func() {}})
	r.q.Times.Retry = time.Millisecond
	r.Do(r.q.Resume)
	t.Cleanup(r.q.Drain)
	return r
}

// run returns the address of the request's buffer.
func (r *rig) run(op func(*Request, int64, int), data []byte) (buffer *byte) {
	r.Do(func() {
		req := r.q.Request()
		op(req, 0, len(data))
		copy(req.Data, data)
		buffer = &req.Data[0]
		r.q.Submit(req)
		r.q.Wake()
	})
	<-r.done
	return buffer
}

func TestBuffersAreReused(t *testing.T) {
	for name, op := range map[string]func(*Request, int64, int){"reads": (*Request).Read, "writes": (*Request).Write} {
		r, data, seen := newRig(t), make([]byte, 1<<20), map[*byte]bool{}
		r.DropWrites = true
		const requests = 100
		for range requests {
			seen[r.run(op, data)] = true
		}
		if len(seen) == requests { // a sync.Pool promises no rate
			t.Errorf("each of %d %s had a new buffer", requests, name)
		}
	}
}

// The replica would otherwise get a later request's data. That also holds if only the first part of a write was kept.
func TestKeptWritesAreNotReused(t *testing.T) {
	r := newRig(t)
	r.OnWrite = func(platformtest.Write) { r.DropWrites = true }
	for i := range 100 {
		r.Do(func() { r.DropWrites = false })
		r.file.full.Store(i%2 == 1)
		r.run((*Request).Write, bytes.Repeat([]byte{byte(i + 1)}, 8192))
		r.run((*Request).Read, make([]byte, 8192))
	}
	if len(r.Writes) != 100 {
		t.Fatalf("%d writes were kept", len(r.Writes))
	}
	for i, w := range r.Writes {
		if slices.ContainsFunc(w.Data, func(b byte) bool { return b != byte(i+1) }) {
			t.Fatalf("write %d has changed since it was reported", i)
		}
	}
}
