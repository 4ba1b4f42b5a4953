package memory

import (
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

const (
	// unmapChunkBytes is how much is unmapped at a time. Other threads of the process can't allocate memory during the
	// call.
	unmapChunkBytes = 16 << 20
	// tableSpan is what one entry of the second-highest page table covers. Between addresses that are equal modulo this,
	// mremap moves whole tables (move_page_tables in mm/mremap.c).
	tableSpan = 1 << 30
	// releaseDelay leaves the CPUs to the failover first.
	releaseDelay = 200 * time.Millisecond
)

// UnmapAll unmaps the guest's view in chunks, and stops early if cancelled returns true.
func (r *RAM) UnmapAll(cancelled func() bool) error {
	const pages = unmapChunkBytes / PageSize
	for at := 0; at < r.Pages() && !cancelled(); at += pages {
		if err := r.Unmap(at, min(pages, r.Pages()-at)); err != nil {
			return err
		}
	}
	return nil
}

// emptyView empties the guest's view before it is replaced. Unmapping takes time for each used page, so the page tables
// are moved elsewhere instead, and release frees them in the background.
func (r *RAM) emptyView() (release func(), err error) {
	if len(r.mem) > unmapChunkBytes && !r.immovable {
		if area, moved := r.moveTables(); moved {
			return func() { go releaseArea(area) }, nil
		}
	}
	return func() {}, r.UnmapAll(func() bool { return false })
}

// moveTables moves the page tables of the guest's view into a new area. It fails before Linux 5.13, and may if a page
// was replaced.
func (r *RAM) moveTables() (area []byte, moved bool) {
	from, size := unsafe.Pointer(&r.mem[0]), uintptr(len(r.mem))
	base, err := unix.MmapPtr(-1, 0, nil, size+tableSpan, unix.PROT_NONE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS|unix.MAP_NORESERVE)
	if err != nil {
		return nil, false
	}
	area = unsafe.Slice((*byte)(base), size+tableSpan)
	at := (uintptr(from) - uintptr(base)) % tableSpan
	// Without MREMAP_DONTUNMAP, another thread's mmap could get the view's addresses.
	if _, err := unix.MremapPtr(from, size, unsafe.Pointer(&area[at]), size, unix.MREMAP_MAYMOVE|unix.MREMAP_FIXED|unix.MREMAP_DONTUNMAP); err != nil {
		// The kernel may have unmapped the target, whose addresses could have been reused by now. So leak the area, and
		// don't try again.
		r.immovable = true
		return nil, false
	}
	return area, true
}

// releaseArea unmaps an area, using at most half a CPU.
func releaseArea(area []byte) {
	time.Sleep(releaseDelay)
	for len(area) > 0 {
		began, n := time.Now(), min(unmapChunkBytes, len(area))
		piece := unsafe.Pointer(&area[0])
		area = area[n:]
		_ = unix.MunmapPtr(piece, uintptr(n)) // can't fail at the beginning of a mapping
		time.Sleep(time.Since(began))
	}
}
