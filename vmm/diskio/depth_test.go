package diskio

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pollux-ha/pollux/vmm/platform/platformtest"
)

// uncached is the first offset of a slowDisk that is not in the page cache.
const uncached = 1 << 30

// slowDisk is a Queue on storage that serves any number of requests at once. It runs on synctest's clock.
type slowDisk struct {
	*platformtest.Machine
	q                          *Queue
	latency                    time.Duration
	inside, completed, batches atomic.Int64
}

func withSlowDisk(t *testing.T, latency time.Duration, test func(*testing.T, *slowDisk)) {
	synctest.Test(t, func(t *testing.T) {
		d := &slowDisk{Machine: platformtest.New(t, 1<<20), latency: latency}
		d.q = NewQueue(d.Machine, Config{File: d}, Device{Refill: func() {}, Finish: func(done []*Request) {
			d.completed.Add(int64(len(done)))
			d.batches.Add(1)
		}})
		d.Do(d.q.Resume)
		defer d.q.Drain()
		test(t, d)
	})
}

func (d *slowDisk) Size() int64                              { return 1 << 40 }
func (d *slowDisk) Sync() error                              { return nil }
func (d *slowDisk) WriteAt(p []byte, off int64) (int, error) { return d.ReadAt(p, off) }

func (d *slowDisk) ReadAt(p []byte, off int64) (int, error) {
	if off >= uncached {
		d.inside.Add(1)
		time.Sleep(d.latency)
		d.inside.Add(-1)
	}
	return len(p), nil
}

// submit makes n requests of 4 KiB with one notification.
func (d *slowDisk) submit(op Op, n int, offset, stride int64) {
	d.Do(func() {
		for i := range n {
			r := d.q.Request()
			if at := offset + int64(i)*stride; op == Read {
				r.Read(at, 4096)
			} else {
				r.Write(at, 4096)
			}
			r.Data[0] = byte(i)
			d.q.Submit(r)
		}
		d.q.Wake()
	})
	synctest.Wait()
}

func (d *slowDisk) expect(t *testing.T, after time.Duration, inside, completed int64) {
	t.Helper()
	time.Sleep(after)
	synctest.Wait()
	if i, c := d.inside.Load(), d.completed.Load(); i != inside || c != completed {
		t.Fatalf("%d requests are at the storage and %d completed, want %d and %d", i, c, inside, completed)
	}
}

func TestStorageSeesTheQueueDepth(t *testing.T) {
	for _, op := range []Op{Read, Write} {
		withSlowDisk(t, 100*time.Microsecond, func(t *testing.T, d *slowDisk) {
			d.submit(op, 64, uncached, 4096)
			d.expect(t, 0, 32, 0)
			d.expect(t, d.latency, 32, 32)
			d.expect(t, d.latency, 0, 64)
		})
	}
}

func TestCachedRequestsAreBatched(t *testing.T) {
	withSlowDisk(t, time.Millisecond, func(t *testing.T, d *slowDisk) {
		d.submit(Read, 32, uncached, 4096)
		d.expect(t, d.latency, 0, 32)
		d.submit(Read, maxScore, 0, 4096)
		d.batches.Store(0)
		if d.submit(Read, 4*batchRequests, 0, 4096); d.batches.Load() != 4 {
			t.Errorf("%d batches, want 4", d.batches.Load())
		}
	})
}

func TestSuddenStallHoldsNothingBack(t *testing.T) {
	withSlowDisk(t, time.Minute, func(t *testing.T, d *slowDisk) {
		d.submit(Read, 100, 0, 4096)
		d.submit(Read, 3+20, uncached-3*4096, 4096)
		d.expect(t, 2*stallTime, 20, 103)
		for range 100 {
			d.submit(Read, 1, 0, 0)
		}
		d.expect(t, 2*stallTime, 20, 203)
	})
}

func TestOverlappingWritesKeepTheirOrder(t *testing.T) {
	withSlowDisk(t, time.Millisecond, func(t *testing.T, d *slowDisk) {
		d.submit(Write, 40, uncached, 512)
		d.submit(Read, 31, 2*uncached, 4096)
		d.expect(t, 0, 1, 0)
		d.expect(t, 39*d.latency, 32, 39)
		d.expect(t, d.latency, 0, 71)
		for i, w := range d.Writes {
			if int(w.Data[0]) != i {
				t.Fatalf("write %d is reported in place %d", w.Data[0], i)
			}
		}
	})
}

// A guest that keeps resetting a hung disk gets no more threads, and the disk's removal waits for those that it has.
func TestHungDiskBoundsWorkers(t *testing.T) {
	withSlowDisk(t, time.Minute, func(t *testing.T, d *slowDisk) {
		for i := range int64(10) {
			d.submit(Write, 100, (i+1)*uncached, 4096)
			d.expect(t, time.Second, MaxDepth, 0)
			d.Do(d.q.Abandon)
		}
		d.q.Drain()
		if d.expect(t, 0, 0, 0); len(d.Writes) != MaxDepth {
			t.Errorf("%d of the %d writes that landed were reported", len(d.Writes), MaxDepth)
		}
	})
}

func TestOverloadReducesTheDepth(t *testing.T) {
	d := newDepth(4)
	for _, step := range []struct {
		took time.Duration
		want int
	}{{time.Second, 4}, {10 * time.Millisecond, MaxDepth}} {
		for range 100 {
			d.observe(Read, 4096, step.took)
		}
		if d.limit != step.want {
			t.Errorf("depth %d at a latency of %v, want %d", d.limit, step.took, step.want)
		}
	}
}
