package memory

import (
	"errors"
	"fmt"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/storage/blockfile"
)

// Discard returns whole pages of guest memory to the host. They become zero and dirty. Such a page uses no host memory,
// and almost no space in a capture. A repaired page keeps its memory. In a branch Discard does nothing, which is safe
// because a guest may not rely on the content of pages that it gives up.
func (r *RAM) Discard(gpa, n uint64) error {
	off, err := r.offset(gpa, n)
	if err != nil {
		return err
	}
	if off%PageSize != 0 || n%PageSize != 0 {
		return fmt.Errorf("discard %d bytes at guest address %#x: not whole pages: %w", n, gpa, unix.EINVAL)
	}
	r.repairMu.Lock()
	branched := r.branch != nil
	r.repairMu.Unlock()
	if branched {
		return nil
	}
	return r.discard(off, n)
}

// discard zeroes the pages in [off, off+n) of the RAM file.
func (r *RAM) discard(off, n uint64) error {
	if n == 0 {
		return nil
	}
	r.repairMu.Lock()
	defer r.repairMu.Unlock()
	if err := r.clearReplaced(off, n); err != nil {
		return err
	}
	if off%hugePageSize != 0 || n%hugePageSize != 0 {
		r.setFragmented(true)
	}
	if err := unix.Fallocate(r.fd, unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, int64(off), int64(n)); err != nil {
		return fmt.Errorf("return %d bytes of guest memory to the host: %w", n, err)
	}
	if r.branch != nil {
		return nil // the Image has changed, but the guest's view has not
	}
	// As with any write, mark the pages only after they have changed.
	for p := off / PageSize; p < (off+n)/PageSize; p++ {
		r.zeroed[p/64].Or(1 << (p % 64))
		r.dirty.add(int(p))
	}
	return nil
}

// clearReplaced zeroes the replaced pages in the range, which are not in the RAM file, and replaces damaged pages with
// zero pages. The caller holds r.repairMu.
func (r *RAM) clearReplaced(off, n uint64) error {
	if len(r.damaged)+len(r.replaced) == 0 {
		return nil
	}
	zeros := make([]byte, PageSize)
	for p := range r.damaged {
		if at := uint64(p) * PageSize; at >= off && at < off+n {
			if err := r.replace(p, zeros); err != nil {
				return err
			}
		}
	}
	for p := range r.replaced {
		if at := uint64(p) * PageSize; at >= off && at < off+n {
			if copyPage(r.Image().Page(p), zeros) {
				continue
			}
			if err := r.replace(p, zeros); err != nil { // it is damaged again
				return err
			}
		}
	}
	return nil
}

// Clear zeroes up to pages pages, starting at index from. It returns the index to continue with, which is Pages() at
// the end of memory. Unpopulated pages are already zero, and are not discarded.
func (r *RAM) Clear(from, pages int) (next int, err error) {
	last := min(from+pages, r.Pages())
	for next = from; next < last; {
		start, end, err := r.Populated(next, last-next)
		if err != nil {
			return next, err
		}
		end = min(end, last)
		if err := r.discard(uint64(start)*PageSize, uint64(end-start)*PageSize); err != nil {
			return next, err
		}
		next = end
	}
	if next == r.Pages() {
		r.repairMu.Lock()
		defer r.repairMu.Unlock()
		r.setFragmented(false)
	}
	return next, nil
}

// Populated scans up to maxPages pages, starting at index from, and returns the first run [start, end) that is backed
// by host memory. If there is none, both results are the end of the scanned range. The pages before the run are
// verified to be zero by reading them, which does not populate holes. The run may continue past end. Populated must not
// run concurrently with Clear.
func (r *RAM) Populated(from, maxPages int) (start, end int, err error) {
	start, end, err = r.inFile(from, min(from+maxPages, r.Pages()))
	if err != nil {
		return start, end, err
	}
	r.repairMu.Lock()
	defer r.repairMu.Unlock()
	for p := range r.replaced {
		if p >= from && p < start {
			start, end = p, p+1
		}
	}
	return start, end, nil
}

// inFile is Populated for the pages [from, last), ignoring replaced pages.
func (r *RAM) inFile(from, last int) (start, end int, err error) {
	start, err = r.nextData(from, last)
	if err != nil {
		return 0, 0, err
	}
	if used := r.firstUsed(from, start); used < start {
		return used, used + 1, nil
	}
	return r.residentRun(start, last)
}

// Resident is a cheaper, inexact Populated. It reads no pages, and may miss a page that the kernel is migrating.
func (r *RAM) Resident(from, maxPages int) (start, end int, err error) {
	last := min(from+maxPages, r.Pages())
	if start, err = r.nextData(from, last); err != nil {
		return 0, 0, err
	}
	return r.residentRun(start, last)
}

// nextData returns the next page of the RAM file that has data according to lseek(2), or last.
func (r *RAM) nextData(from, last int) (int, error) {
	if from >= last {
		return last, nil
	}
	data, err := unix.Seek(r.fd, int64(from)*PageSize, unix.SEEK_DATA)
	switch {
	case errors.Is(err, unix.ENXIO):
		return last, nil
	case err != nil:
		return 0, fmt.Errorf("look for used guest memory: %w", err)
	}
	return min(int(data/PageSize), last), nil
}

// residentRun returns the run of resident pages that begins at start. If start is before last, that page must have data
// in the RAM file.
func (r *RAM) residentRun(start, last int) (_, end int, err error) {
	if start == last {
		return last, last, nil
	}
	// Most runs are short. SEEK_HOLE would scan everything that follows, often to the end of guest memory, and mincore
	// scans the whole range that it is given. So start with a small range.
	end = start + 1
	for n := initialMincorePages; end < last; n *= 2 {
		resident := make([]byte, min(n, last-end))
		if err := mincore(r.mem[end*PageSize:(end+len(resident))*PageSize], resident); err != nil {
			return 0, 0, fmt.Errorf("look for unused guest memory: %w", err)
		}
		for _, page := range resident {
			if page&1 == 0 {
				return start, end, nil
			}
			end++
		}
	}
	return start, end, nil
}

// initialMincorePages is the size of the first mincore query. Each further query is twice as large.
const initialMincorePages = 64

// holeReadBytes is how much of a hole is read at a time. It fits in the CPU cache.
const holeReadBytes = 256 << 10

var holeBuffers = sync.Pool{New: func() any { return new([holeReadBytes]byte) }}

// firstUsed returns the first page in [from, to) that is nonzero or unreadable, or to if there is none. The file system
// has reported the range as a hole.
//
// lseek can report a hole where there is data while the kernel is migrating that page (compaction, NUMA balancing): the
// new page is already in the file, but not up to date (mapping_seek_hole_data in mm/filemap.c). A read waits until the
// migration is over.
func (r *RAM) firstUsed(from, to int) int {
	buf := holeBuffers.Get().(*[holeReadBytes]byte)
	defer holeBuffers.Put(buf)
	for from < to {
		b := buf[:min(holeReadBytes, (to-from)*PageSize)]
		n, err := unix.Pread(r.fd, b, int64(from)*PageSize)
		if err != nil || n < len(b) {
			b = b[:PageSize] // a page may be damaged; the caller's read will detect that
			if n, err = unix.Pread(r.fd, b, int64(from)*PageSize); err != nil || n < len(b) {
				return from
			}
		}
		if !blockfile.IsZero(b) {
			for blockfile.IsZero(b[:PageSize]) {
				b = b[PageSize:]
				from++
			}
			return from
		}
		from += len(b) / PageSize
	}
	return to
}

// UsedPages returns the approximate number of pages that are not holes.
func (r *RAM) UsedPages() int {
	var st unix.Stat_t
	if err := unix.Fstat(r.fd, &st); err != nil {
		return r.Pages()
	}
	return min(int(st.Blocks*512/PageSize), r.Pages())
}
