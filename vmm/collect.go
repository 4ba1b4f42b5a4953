package vmm

import (
	"fmt"
	"math/bits"
	"slices"
	"sync/atomic"

	"github.com/pollux-ha/pollux/internal/bulkcopy"
	"github.com/pollux-ha/pollux/internal/memfault"
	"github.com/pollux-ha/pollux/vmm/memory"
)

// Differ records how dirty pages differ from its cached copies, so that a capture need not copy them.
type Differ interface {
	// Begin is called first, with the number of chunks. Page indexes ascend from one chunk to the next.
	Begin(chunks int)
	// Diff handles up to 64 pages of ram, and returns a bit for each one that must be copied. Chunks may be handled
	// concurrently.
	Diff(chunk int, ram []byte, pages []uint32) (copies uint64)
	// Changed returns the number of pages for which a difference was recorded.
	Changed() int
}

// chunkPages is the unit in which the pages of a capture are divided among threads.
const chunkPages = 64

func chunkCount(pages []uint32) int { return (len(pages) + chunkPages - 1) / chunkPages }

func chunkOf(pages []uint32, i int) []uint32 {
	return pages[i*chunkPages : min((i+1)*chunkPages, len(pages))]
}

// Collect passes the pages of c.Dirty to c.Differ and copies the rest, on the calling thread. It is for simulated
// machines.
func (c *Capture) Collect(ram []byte) {
	_ = c.collect(func(c *Capture, chunks int, work chunkWork) error { // it never fails
		for i := range chunks {
			work(c, ram, i)
		}
		return nil
	})
}

// chunkWork is diffChunk or copyChunk. Closures would allocate in the pause.
type chunkWork func(c *Capture, ram []byte, chunk int)

// collect implements Collect. run calls work for each chunk.
func (c *Capture) collect(run func(c *Capture, chunks int, work chunkWork) error) error {
	if c.Differ == nil {
		c.Pages = append(c.Pages[:0], c.Dirty...)
	} else {
		n := chunkCount(c.Dirty)
		c.Differ.Begin(n)
		c.Pages, c.copies = c.Pages[:0], slices.Grow(c.copies[:0], n)[:n]
		if err := run(c, n, (*Capture).diffChunk); err != nil {
			return err
		}
		for i, mask := range c.copies {
			for ; mask != 0; mask &= mask - 1 {
				c.Pages = append(c.Pages, c.Dirty[i*chunkPages+bits.TrailingZeros64(mask)])
			}
		}
	}
	if n := len(c.Pages); cap(c.Data) < n*memory.PageSize {
		c.grow(c.capacityFor(n))
	}
	c.Data = c.Data[:len(c.Pages)*memory.PageSize]
	return run(c, chunkCount(c.Pages), (*Capture).copyChunk)
}

func (c *Capture) diffChunk(ram []byte, i int) {
	c.copies[i] = c.Differ.Diff(i, ram, chunkOf(c.Dirty, i))
}

// copyChunk copies the pages of chunk i, with one copy per run of adjacent pages.
func (c *Capture) copyChunk(ram []byte, i int) {
	to, pages := c.Data[i*chunkPages*memory.PageSize:], chunkOf(c.Pages, i)
	for len(pages) > 0 {
		first, n := int(pages[0]), 1
		for n < len(pages) && int(pages[n]) == first+n {
			n++
		}
		to, pages = to[bulkcopy.Copy(to, ram[first*memory.PageSize:(first+n)*memory.PageSize]):], pages[n:]
	}
}

// pageJob is work on guest memory that the threads of the paused vCPUs share.
type pageJob struct {
	chunks  int64
	capture *Capture
	work    chunkWork
	next    atomic.Int64
	fault   atomic.Int64 // 1 + the offset of a damaged page; 0: none
}

// A thread is woken to help only if its share takes longer than that: so many chunks for a vCPU's thread, and for a
// goroutine on a spare CPU.
const (
	minChunksPerVCPU = 2
	minSharedChunks  = 4
)

// minPageWorkers is the number of threads that share the work for a guest with fewer vCPUs, if the host has more CPUs
// than that.
const minPageWorkers = 4

// run processes chunks until none is left or a page is damaged.
func (j *pageJob) run(ram []byte) {
	fault := memfault.Catch(func() {
		for i := j.next.Add(1); i <= j.chunks; i = j.next.Add(1) {
			j.work(j.capture, ram, int(i-1))
		}
	})
	if fault != memfault.None {
		j.fault.Store(int64(fault.Offset(ram)) + 1)
	}
}

// shareWork runs work for each chunk, using the other vCPU threads and spare CPUs if that is worthwhile. It is called
// in a pause.
func (m *Machine) shareWork(c *Capture, chunks int, work chunkWork) error {
	crew, job := &m.gate.crew, &m.pause.job
	*job = pageJob{chunks: int64(chunks), capture: c, work: work}
	followers, assistants := min(m.vcpuHelpers, chunks/minChunksPerVCPU-1), min(m.spareCPUs, chunks/minSharedChunks)
	if followers > 0 || assistants > 0 {
		crew.job.Store(job)
		crew.orders.signal(followers)
	}
	for range assistants {
		go m.assist()
	}
	job.run(m.ram.Bytes())
	crew.job.Store(nil)
	crew.awaitFinished(m.spin)
	if off := int(job.fault.Load()) - 1; off >= 0 {
		fault := MemoryFault{Page: off / memory.PageSize, GPA: m.gpaOf(off), VCPU: -1, Optional: true}
		m.reportFault(fault)
		return fmt.Errorf("copy page %d: %w", fault.Page, ErrMemoryFault)
	}
	return nil
}
