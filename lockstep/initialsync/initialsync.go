// Package initialsync copies a running guest to a replica that has nothing of it: its memory and its disks, while the guest goes on.
//
// A page travels in one of two ways. Either the guest has written it, and an epoch brings it like any other dirty page; or it is copied
// between two captures and travels in the Background of the later one's epoch. The replica applies an epoch's dirty pages after its
// background, so a copy never replaces anything newer. A page is copied only after the machine has begun to record what is written to it:
// what changes after the copy is in a later epoch.
//
// Disks are compared by digests of their chunks, which the replica sends. A chunk that differs is copied by the disk's own worker, in order with
// the guest's writes. Chunks that neither host has written since both had the same content need no comparison (since.go).
package initialsync

import (
	"io"
	"sync"
	"time"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/vmm/memory"
)

// Machine is what a Fill needs of the guest's machine.
type Machine interface {
	RAM() *memory.RAM
	// Watch begins to record what is written to the pages before upTo.
	Watch(upTo int) error
	// CopyDisk has a range of a disk reported as if the guest had just written it.
	CopyDisk(disk int, offset, n int64)
}

// Disk is the primary's copy of a disk.
type Disk interface {
	io.ReaderAt
	Size() int64 // bytes
}

// Record remembers which regions of this host's disks were written since both copies had the same content.
type Record interface {
	// Since answers a replica whose own record begins with this content.
	Since(checkpoint.BaseID) *checkpoint.DiskChanges
	// Sync makes the disks durable.
	Sync() error
}

// Config is what a Fill works with.
type Config struct {
	Machine   Machine
	Disks     []Disk
	Record    Record // nil: there is none, and disks are compared as a whole
	Pages     int    // with content that travel in one epoch
	DisksOnly bool   // the replica is to be a mirror
	Now       func() time.Duration
	// Salvage gets each range before it is copied, and the error if it is unreadable. It returns the parts to leave out. It may be nil.
	Salvage func(disk int, offset, n int64, readErr error) (skip []checkpoint.BlockRange, err error)
}

// Fill is one synchronization. One goroutine calls Copy and CopyDisks, again and again; captures and the stream's receiver call the rest.
type Fill struct {
	cfg  Config
	ram  *memory.RAM
	wake chan struct{}

	// These are the copying goroutine's own.
	watched int       // the machine records what is written to the pages before this one
	hole    pageRun   // found in the RAM file by the newest copy
	used    pageRun   // the memory behind that hole
	paused  bool      // the replica was told to send no digests
	stalled []request // copies that were asked for again

	// A vCPU's thread takes the mutex in every pause, so nobody copies, reads or waits while holding it. It is taken after the Engine's.
	mu       sync.Mutex
	pages    pageSet // neither copied nor sent as dirty yet
	cursor   int     // the page after the newest copy
	copied   Batch   // for the next epoch
	batch    int     // pages with content that fill it
	captures uint64
	spare    []Batch
	made     int // batches that have memory
	disks    []diskFill
	total    uint64 // bytes of memory and disks
	left     uint64 // bytes of disks that have been neither found equal nor copied
	over     bool
	touched  time.Duration // when a copy of a disk last made progress
	since    since

	settled   bool  // the disks can be compared
	unsettled error // why they never can be
}

// Batch is what one epoch brings of the copied pages. Its memory is used again.
type Batch struct {
	List []checkpoint.Page // ascending
	slab []byte            // the content of those that are not zero
}

// Bytes is how much content the pages have.
func (b *Batch) Bytes() int { return len(b.slab) }

// New begins a synchronization. The machine has just begun its record of written pages anew, and watches no page yet.
func New(cfg Config) *Fill {
	f := &Fill{cfg: cfg, batch: cfg.Pages, ram: cfg.Machine.RAM(), wake: make(chan struct{}, 1), settled: cfg.Record == nil}
	if !cfg.DisksOnly {
		f.pages.fill(f.ram.Pages())
		f.total = f.ram.Size()
	}
	for _, d := range cfg.Disks {
		f.disks = append(f.disks, diskFill{size: d.Size()})
		f.total += uint64(d.Size())
		f.left += uint64(d.Size())
	}
	f.Poke()
	return f
}

// Wake has a value when there may be something to copy.
func (f *Fill) Wake() <-chan struct{} { return f.wake }

// Poke wakes the copying goroutine.
func (f *Fill) Poke() {
	select {
	case f.wake <- struct{}{}:
	default:
	}
}

// Copy copies a few pages and compares a chunk of a disk. It reports whether it did anything. A page that can't be read is an *UnreadablePage.
func (f *Fill) Copy(buf *[]byte) (did bool, err error) {
	if err := f.watch(); err != nil {
		return false, err
	}
	pages, err := f.copyPages()
	if err != nil {
		return false, err
	}
	if err := f.salvageStalled(); err != nil {
		return false, err
	}
	compared, err := f.compareOne(buf)
	return pages || compared, err
}

// Due reports that what was copied should travel now: the running epoch is to end.
func (f *Fill) Due() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.batchReady() || f.pages.left == 0 && f.disksDone()
}

// Take gives the copied pages to the epoch that is being captured.
func (f *Fill) Take() Batch {
	f.mu.Lock()
	defer f.mu.Unlock()
	b := f.copied
	f.copied = Batch{}
	f.captures++
	f.Poke()
	return b
}

// Untake takes back the pages of a capture that has failed. They have not travelled, and are copied once more.
func (f *Fill) Untake(b Batch) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, p := range b.List {
		f.pages.add(int(p.Index))
	}
	if b.slab != nil {
		f.spare = append(f.spare, b)
	}
}

// GiveBack returns the memory of pages that have been sent.
func (f *Fill) GiveBack(b Batch) {
	if b.slab == nil {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.spare = append(f.spare, b)
	f.Poke()
}

// Captured takes the pages that an epoch brings as dirty or discarded off the list. It reports whether the replica has been sent everything
// with that epoch.
func (f *Fill) Captured(dirty, zero []uint32) (complete bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.pages.left > 0 {
		for _, p := range dirty {
			f.pages.remove(int(p))
		}
		for _, p := range zero {
			f.pages.remove(int(p))
		}
	}
	return f.pages.left == 0 && len(f.copied.List) == 0 && f.disksDone()
}

// End says that nothing is left to copy.
func (f *Fill) End() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.over = true
	f.Poke()
}

// Over reports that End was called.
func (f *Fill) Over() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.over
}

// Progress is how many bytes there are, and how many of them the replica has or will be sent.
func (f *Fill) Progress() (total, done uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	left := f.left + uint64(f.pages.left)*checkpoint.PageSize
	return f.total, f.total - min(left, f.total)
}
