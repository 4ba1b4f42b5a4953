// Package initialsync copies the memory and disks of a running guest to a new replica.
//
// A page is sent in one of two ways. If the guest has written it, an epoch includes it like any other dirty page.
// Otherwise it is copied between two captures, and sent in the Background of the later one's epoch. The replica applies
// an epoch's dirty pages after its background, so a copy never replaces newer content. A page is copied only after the
// machine has begun to log writes to it, so any later change is in a later epoch.
//
// Disks are compared by digests of their chunks, which the replica sends. A chunk that differs is copied by the disk's
// own worker, in order with the guest's writes. Chunks that neither host has written since their common base need no
// comparison (since.go).
package initialsync

import (
	"io"
	"sync"
	"time"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/vmm/memory"
)

// Machine is the part of the VM that a Sync uses.
type Machine interface {
	RAM() *memory.RAM
	// Watch starts dirty logging for the pages before upTo.
	Watch(upTo int) error
	// CopyDisk reports a range of a disk as if the guest had just written it.
	CopyDisk(disk int, offset, n int64)
}

// Disk is the primary's copy of a disk.
type Disk interface {
	io.ReaderAt
	Size() int64 // bytes
}

// Record is the write-intent bitmap: it tracks which regions of this host's disks were written since both copies were
// equal.
type Record interface {
	// Since returns this host's changes since the replica's base.
	Since(checkpoint.BaseID) *checkpoint.DiskChanges
	// Sync makes the disks durable.
	Sync() error
}

// Config holds the dependencies and settings of a Sync.
type Config struct {
	Machine   Machine
	Disks     []Disk
	Record    Record // if nil, disks are compared in full
	Pages     int    // non-zero pages per epoch
	DisksOnly bool   // the replica is to be a mirror
	Now       func() time.Duration
	// Salvage is called for each range before it is copied, with the error if it is unreadable. It returns the parts to
	// skip. It may be nil.
	Salvage func(disk int, offset, n int64, readErr error) (skip []checkpoint.BlockRange, err error)
}

// Sync is one synchronization. One goroutine calls Copy and CopyDisks in a loop. Captures and the stream's receiver
// call the other methods.
type Sync struct {
	cfg  Config
	ram  *memory.RAM
	wake chan struct{}

	// These belong to the copying goroutine.
	watched int       // the machine logs writes to the pages before this one
	hole    pageRun   // found in the RAM file by the newest copy
	used    pageRun   // the populated pages after that hole
	paused  bool      // the replica was asked to stop sending digests
	stalled []request // disk copies that were requested again

	// A vCPU thread acquires mu in every pause, so it is never held while copying, reading or waiting. It is acquired
	// after the Engine's mutex.
	mu           sync.Mutex
	pages        pageSet // neither copied nor sent as dirty yet
	cursor       int     // the page after the newest copy
	copied       Batch   // for the next epoch
	batch        int     // non-zero pages that make a full batch
	captures     uint64
	spare        []Batch
	allocated    int // batches that have a slab
	disks        []diskSync
	total        uint64 // bytes of memory and disks
	left         uint64 // bytes of disks that have been neither found equal nor copied
	ended        bool
	lastProgress time.Duration // of any disk copy
	since        since

	flushed  bool  // the disks can be compared
	flushErr error // why they can never be compared
}

// Batch holds the copied pages of one epoch. Its memory is reused.
type Batch struct {
	List []checkpoint.Page // ascending
	slab []byte            // the content of those that are not zero
}

// Bytes returns the size of the non-zero pages.
func (b *Batch) Bytes() int { return len(b.slab) }

// New starts a sync. The machine must just have reset its dirty log, and watch no page yet.
func New(cfg Config) *Sync {
	f := &Sync{cfg: cfg, batch: cfg.Pages, ram: cfg.Machine.RAM(), wake: make(chan struct{}, 1), flushed: cfg.Record == nil}
	if !cfg.DisksOnly {
		f.pages.fill(f.ram.Pages())
		f.total = f.ram.Size()
	}
	for _, d := range cfg.Disks {
		f.disks = append(f.disks, diskSync{size: d.Size()})
		f.total += uint64(d.Size())
		f.left += uint64(d.Size())
	}
	f.Notify()
	return f
}

// Wake returns a channel that receives a value when there may be something to copy.
func (f *Sync) Wake() <-chan struct{} { return f.wake }

// Notify wakes the copying goroutine.
func (f *Sync) Notify() {
	select {
	case f.wake <- struct{}{}:
	default:
	}
}

// Copy copies a few pages and compares one disk chunk. It reports whether it did anything, and returns an
// *UnreadablePage if a page can't be read.
func (f *Sync) Copy(buf *[]byte) (did bool, err error) {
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

// Due reports whether the running epoch should end, so that the copied data is sent.
func (f *Sync) Due() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.batchReady() || f.pages.left == 0 && f.disksDone()
}

// Take returns the copied pages for the epoch that is being captured.
func (f *Sync) Take() Batch {
	f.mu.Lock()
	defer f.mu.Unlock()
	b := f.copied
	f.copied = Batch{}
	f.captures++
	f.Notify()
	return b
}

// Requeue takes back the pages of a failed capture. They were not sent, and are copied again.
func (f *Sync) Requeue(b Batch) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, p := range b.List {
		f.pages.add(int(p.Index))
	}
	if b.slab != nil {
		f.spare = append(f.spare, b)
	}
}

// Recycle takes back the memory of a batch that has been sent.
func (f *Sync) Recycle(b Batch) {
	if b.slab == nil {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.spare = append(f.spare, b)
	f.Notify()
}

// Captured removes an epoch's dirty and discarded pages from those left to copy. It reports whether that epoch
// completes the sync.
func (f *Sync) Captured(dirty, zero []uint32) (complete bool) {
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

// End records that nothing is left to copy.
func (f *Sync) End() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.ended = true
	f.Notify()
}

// Ended reports whether End was called.
func (f *Sync) Ended() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.ended
}

// Progress returns the total bytes, and how many of them the replica has or is about to be sent.
func (f *Sync) Progress() (total, done uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	left := f.left + uint64(f.pages.left)*checkpoint.PageSize
	return f.total, f.total - min(left, f.total)
}
