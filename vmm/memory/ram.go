// Package memory holds a guest's RAM: a file in memory that the guest sees as one or two regions (below and above the hole under
// 4 GiB), and a bitmap of the pages that the VMM itself has written. KVM's dirty log does not see those writes (virtio
// DMA), so every write by the VMM to guest memory must go through this package.
package memory

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"golang.org/x/sys/unix"
)

const (
	// PageSize is the unit of dirty tracking, in bytes.
	PageSize = 4096
	// LowLimit is the highest guest-physical address at which RAM below 4 GiB may end. The range from here to 4 GiB
	// holds the PCI windows, ECAM, IOAPIC, LAPIC and flash. Firmware for the Q35 chipset assumes that it is not above
	// 0xB0000000.
	LowLimit = 0x8000_0000
	// HighBase is the address of the RAM that does not fit below LowLimit.
	HighBase = 1 << 32
	// MinSize and MaxSize bound a guest's RAM, in bytes.
	MinSize = 1 << 20
	MaxSize = 4 << 40
)

// ErrRange means that an access is outside guest RAM. Devices report it to the guest as the error that their
// specification defines for a bad address, never as a crash.
var ErrRange = errors.New("address outside of guest RAM")

// Region is a range of guest-physical addresses that is backed by RAM.
type Region struct {
	GPA    uint64 // guest-physical address of its first byte
	Size   uint64 // in bytes, a multiple of PageSize
	Offset uint64 // offset of its first byte in the RAM file; Offset/PageSize is its first page index
}

// RAM is a guest's memory. Concurrent reads and writes from Go are safe only if they don't overlap. Relative to the
// guest's vCPUs they are unordered, like DMA on real hardware.
//
// Pages are identified by their page index: the offset in the RAM file divided by PageSize. Unlike the guest frame
// number it is dense, and it is what checkpoints carry.
type RAM struct {
	fd      int
	mem     []byte                 // the guest's view
	image   atomic.Pointer[[]byte] // same as mem until SplitImage
	regions []Region
	dirty   *atomicPageSet  // written by the VMM since the last HarvestDirty
	zeroed  []atomic.Uint64 // dirty pages that were discarded and not written by the VMM since; one bit per page

	immovable bool // moveTables has failed

	repairMu sync.Mutex
	replaced map[int]bool // pages backed by their own memfd
	damaged  map[int]bool // pages that can't be read
	uffd     int          // the userfaultfd of Poison; 0: none
	branch   *branch      // nil outside a branch
	huge     hugePages

	onDamage func(page int) error // set by OnDamage; nil if damaged pages can't be repaired
}

// New allocates size bytes of RAM, zeroed and not yet populated. size is rounded up to a page.
func New(size uint64) (*RAM, error) {
	return allocate(size, func(name string) (int, error) { return unix.MemfdCreate(name, unix.MFD_CLOEXEC) })
}

func allocate(size uint64, create func(name string) (fd int, err error)) (*RAM, error) {
	if size < MinSize || size > MaxSize {
		return nil, fmt.Errorf("guest memory of %d bytes: must be between 1 MiB and 4 TiB", size)
	}
	size = (size + PageSize - 1) &^ (PageSize - 1)
	fd, err := create("pollux-guest-ram")
	if err != nil {
		return nil, fmt.Errorf("create the file for guest memory: %w", err)
	}
	if err := unix.Ftruncate(fd, int64(size)); err != nil {
		unix.Close(fd)
		return nil, fmt.Errorf("size the file for guest memory to %d bytes: %w", size, err)
	}
	mem, err := unix.Mmap(fd, 0, int(size), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED|unix.MAP_NORESERVE)
	if err != nil {
		unix.Close(fd)
		return nil, fmt.Errorf("map %d bytes of guest memory: %w", size, err)
	}
	pages := int(size / PageSize)
	r := &RAM{fd: fd, mem: mem, dirty: newAtomicPageSet(pages), zeroed: make([]atomic.Uint64, (pages+63)/64)}
	r.image.Store(&mem)
	low := min(size, LowLimit)
	r.regions = append(r.regions, Region{GPA: 0, Size: low})
	if size > low {
		r.regions = append(r.regions, Region{GPA: HighBase, Size: size - low, Offset: low})
	}
	return r, nil
}

// Close unmaps the memory. It must not be used afterwards.
func (r *RAM) Close() error {
	var err error
	if r.mem != nil && r.isSplit() {
		err = unix.Munmap(r.ImageBytes())
	}
	if r.branch != nil {
		for _, fd := range r.branch.replaced {
			err = errors.Join(err, unix.Close(fd))
		}
	}
	err = errors.Join(err, unix.Munmap(r.mem))
	r.mem, r.branch = nil, nil
	if r.uffd != 0 {
		err = errors.Join(err, unix.Close(r.uffd))
	}
	return errors.Join(err, unix.Close(r.fd))
}

// Size returns the size of RAM in bytes.
func (r *RAM) Size() uint64 { return uint64(len(r.mem)) }

// Pages returns the number of pages. Page indexes run from 0 to Pages()-1.
func (r *RAM) Pages() int { return len(r.mem) / PageSize }

// Regions lists the RAM as the guest sees it, in ascending order of address.
func (r *RAM) Regions() []Region { return r.regions }

// Bytes returns the whole RAM, indexed by file offset. It is for checkpoint code and KVM's memory slots; devices use
// Read, Write and View.
func (r *RAM) Bytes() []byte { return r.mem }

// Page returns the bytes of a page by its page index, which must be in range.
func (r *RAM) Page(index int) []byte {
	return r.mem[index*PageSize : (index+1)*PageSize : (index+1)*PageSize]
}

// offset translates n bytes at gpa into an offset of the RAM file.
func (r *RAM) offset(gpa, n uint64) (uint64, error) {
	for _, g := range r.regions {
		if gpa >= g.GPA && gpa-g.GPA < g.Size && n <= g.Size-(gpa-g.GPA) {
			return g.Offset + (gpa - g.GPA), nil
		}
	}
	return 0, fmt.Errorf("%d bytes at guest address %#x: %w", n, gpa, ErrRange)
}

// View returns the n bytes at gpa for immediate reading: they are known to be readable only at the time of the call.
// They must lie in one region. Never write to the result, because the next checkpoint would miss the write.
func (r *RAM) View(gpa, n uint64) ([]byte, error) {
	off, err := r.offset(gpa, n)
	if err == nil {
		err = r.probe(off, n)
	}
	if err != nil {
		return nil, err
	}
	return r.mem[off : off+n : off+n], nil
}

// Read fills p from gpa.
func (r *RAM) Read(gpa uint64, p []byte) error {
	off, err := r.offset(gpa, uint64(len(p)))
	if err != nil {
		return err
	}
	return r.copyWithRepair(p, r.mem[off:off+uint64(len(p))])
}

// Write stores p at gpa and marks the pages dirty after the bytes have landed.
func (r *RAM) Write(gpa uint64, p []byte) error {
	off, err := r.offset(gpa, uint64(len(p)))
	if err != nil {
		return err
	}
	if err := r.copyWithRepair(r.mem[off:off+uint64(len(p))], p); err != nil {
		return err
	}
	r.markDirty(off, uint64(len(p)))
	return nil
}

// Fill lets fn write to the n bytes at gpa (by reading from a file or tap, for example), and then marks all their pages
// dirty, even if fn fails partway.
func (r *RAM) Fill(gpa, n uint64, fn func(p []byte) error) error {
	off, err := r.offset(gpa, n)
	if err == nil {
		err = r.probe(off, n)
	}
	if err != nil {
		return err
	}
	defer r.markDirty(off, n)
	return fn(r.mem[off : off+n : off+n])
}

func (r *RAM) markDirty(off, n uint64) {
	if n == 0 {
		return
	}
	for p := off / PageSize; p <= (off+n-1)/PageSize; p++ {
		if w, bit := &r.zeroed[p/64], uint64(1)<<(p%64); w.Load()&bit != 0 {
			w.And(^bit)
		}
		r.dirty.add(int(p))
	}
}

// HarvestDirty adds the pages that the VMM has written since the last call to into, and clears its own record. It
// updates zero to hold the pages of into that the VMM has discarded and not written since; the guest may have written
// them. The caller must have stopped all device threads.
func (r *RAM) HarvestDirty(into, zero *PageSet) {
	r.dirty.words(true, func(i int) {
		written, discarded := r.dirty.levels[0][i].Swap(0), r.zeroed[i].Swap(0)
		into.Add(i, written)
		zero.Remove(i, written&^discarded)
		zero.Add(i, discarded)
	})
}

// TakeDirty is HarvestDirty into new sets.
func (r *RAM) TakeDirty() (written, zero *PageSet) {
	written, zero = NewPageSet(r.Pages()), NewPageSet(r.Pages())
	r.HarvestDirty(written, zero)
	return written, zero
}

// EachDirty calls fn with the pages, as bits of a word, that the VMM has written since the last HarvestDirty. It may be
// called at any time.
func (r *RAM) EachDirty(fn func(word int, pages uint64)) {
	r.dirty.words(false, func(i int) {
		if w := r.dirty.levels[0][i].Load(); w != 0 {
			fn(i, w)
		}
	})
}

// DropDirty clears the record of the VMM's writes to the words [from, to), without reporting them. It may be called at
// any time.
func (r *RAM) DropDirty(from, to int) {
	r.repairMu.Lock() // wait for a discard in progress
	defer r.repairMu.Unlock()
	for i := from; i < to; i++ {
		r.dirty.levels[0][i].Store(0)
		r.zeroed[i].Store(0)
	}
}

// Unmap removes the host's mappings of pages. The next access, including the guest's, maps a page again. Pages keep
// their content, except that in a branch they revert to the Image's.
func (r *RAM) Unmap(page, pages int) error {
	if err := unix.Madvise(r.mem[page*PageSize:(page+pages)*PageSize], unix.MADV_DONTNEED); err != nil {
		return fmt.Errorf("unmap %d pages of guest memory from %d: %w", pages, page, err)
	}
	return nil
}
