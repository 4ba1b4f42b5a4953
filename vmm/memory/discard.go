package memory

import (
	"errors"
	"fmt"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/storage/blockfile"
)

// Discard gives whole pages of guest memory back to the host: they are zero from now on, and count as written. Such a
// page takes no memory on the host, and next to nothing in a capture. A page that was healed keeps its memory. In a branch nothing happens: a
// guest that gives pages away may not count on their content.
func (r *RAM) Discard(gpa, n uint64) error {
	off, err := r.offset(gpa, n)
	if err != nil {
		return err
	}
	if off%PageSize != 0 || n%PageSize != 0 {
		return fmt.Errorf("discard %d bytes at guest address %#x: not whole pages: %w", n, gpa, unix.EINVAL)
	}
	r.healing.Lock()
	branched := r.branch != nil
	r.healing.Unlock()
	if branched {
		return nil
	}
	return r.discard(off, n)
}

// discard makes the pages in [off, off+n) of the RAM file zero.
func (r *RAM) discard(off, n uint64) error {
	if n == 0 {
		return nil
	}
	r.healing.Lock()
	defer r.healing.Unlock()
	if err := r.clearHealed(off, n); err != nil {
		return err
	}
	if err := unix.Fallocate(r.fd, unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, int64(off), int64(n)); err != nil {
		return fmt.Errorf("return %d bytes of guest memory to the host: %w", n, err)
	}
	if r.branch != nil {
		return nil // the Image has changed, and not what the guest sees
	}
	// As with any other write: marked once the zeros are there.
	for p := off / PageSize; p < (off+n)/PageSize; p++ {
		r.zeroed[p/64].Or(1 << (p % 64))
		r.dirty.add(int(p))
	}
	return nil
}

// clearHealed writes zeros into the pages of the range that do not lie in the RAM file, and puts zero pages in
// the place of damaged ones. r.healing is held.
func (r *RAM) clearHealed(off, n uint64) error {
	if len(r.damaged)+len(r.healed) == 0 {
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
	for p := range r.healed {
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

// Clear makes up to pages pages of guest memory zero, beginning with index from. It returns the index to go on with,
// which is Pages() at the end of memory. Pages for which the host keeps no memory are zero already, and are not
// discarded.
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
	return next, nil
}

// Populated looks at up to most pages, beginning with index from, and returns the first run of pages for which the host
// keeps memory, as two page indexes. If there is none, both are the end of those pages. The pages before the run are
// zero: they have been read, which fills no hole. The run may go on behind its end. Populated must not run beside
// Clear.
func (r *RAM) Populated(from, most int) (start, end int, err error) {
	start, end, err = r.inFile(from, min(from+most, r.Pages()))
	if err != nil {
		return start, end, err
	}
	r.healing.Lock()
	defer r.healing.Unlock()
	for p := range r.healed {
		if p >= from && p < start {
			start, end = p, p+1
		}
	}
	return start, end, nil
}

// inFile is Populated for the RAM file alone, of the pages [from, last).
func (r *RAM) inFile(from, last int) (start, end int, err error) {
	start, err = r.nextData(from, last)
	if err != nil {
		return 0, 0, err
	}
	if used := r.firstUsed(from, start); used < start {
		return used, used + 1, nil
	}
	return r.kept(start, last)
}

// Kept is a cheaper Populated that need not be exact. It reads no pages, and may miss a page that the kernel is
// migrating.
func (r *RAM) Kept(from, most int) (start, end int, err error) {
	last := min(from+most, r.Pages())
	if start, err = r.nextData(from, last); err != nil {
		return 0, 0, err
	}
	return r.kept(start, last)
}

// nextData is where the next data of the RAM file begin according to lseek(2), or last.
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

// kept is the run of pages that begins with start, which is in the RAM file if it lies before last.
func (r *RAM) kept(start, last int) (_, end int, err error) {
	if start == last {
		return last, last, nil
	}
	// Most runs are short. SEEK_HOLE would go through all that follows, to the end of the guest's memory mostly, and so does mincore with
	// what it is asked about: so it is asked about little first.
	end = start + 1
	for n := keptFirst; end < last; n *= 2 {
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

// keptFirst is about how many pages the kernel is asked at first whether it keeps them, and each further time about twice as many.
const keptFirst = 64

// readHole is how much of a hole is read at once: it stays in the processor's cache.
const readHole = 256 << 10

var holes = sync.Pool{New: func() any { return new([readHole]byte) }}

// firstUsed is the first of the pages [from, to) that is not zero, or can't be read; to: none. The file system reports
// them as a hole.
//
// lseek can report a hole where there is data, while the kernel is migrating that page (compaction, NUMA balancing):
// the page's new place is in the file already, but not up to date (mapping_seek_hole_data in mm/filemap.c). Reading
// waits until the migration is over.
func (r *RAM) firstUsed(from, to int) int {
	buf := holes.Get().(*[readHole]byte)
	defer holes.Put(buf)
	for from < to {
		b := buf[:min(readHole, (to-from)*PageSize)]
		n, err := unix.Pread(r.fd, b, int64(from)*PageSize)
		if err != nil || n < len(b) {
			b = b[:PageSize] // the page may be damaged: whoever reads it finds out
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

// UsedPages is about how many pages are not holes.
func (r *RAM) UsedPages() int {
	var st unix.Stat_t
	if err := unix.Fstat(r.fd, &st); err != nil {
		return r.Pages()
	}
	return min(int(st.Blocks*512/PageSize), r.Pages())
}
