package memory

import (
	"errors"
	"fmt"

	"golang.org/x/sys/unix"
)

// A branch lets a guest run on the RAM file without changing it. The guest's view becomes a private mapping, so the
// kernel copies each page that is written. The file is the Image. It may be advanced to a later state in the meantime,
// and Rewind then brings the guest's view to that state too.

// branch is the state of a RAM while the guest's view is a private mapping.
type branch struct {
	copies   *PageSet    // pages that have a private copy in the guest's view
	count    int         // number of those pages
	replaced map[int]int // memfds of replaced pages, by page; mapped into the guest's view when the branch ends
}

// maxCopies is the number of private copies that a branch keeps beyond the pages written since the last Rewind: 64 MiB.
// Refreshing a copy costs a tenth of the guest's copy-on-write fault.
const maxCopies = 16 << 10

// ErrPriorDamage means that a branch is impossible because a page is damaged or was replaced. A branch is a view of the
// RAM file, which does not contain replaced pages.
var ErrPriorDamage = errors.New("this host's memory has had an error under the guest")

// Image is the content of the RAM file. It differs from the guest's view only in a branch.
type Image struct{ r *RAM }

// Image returns r's Image.
func (r *RAM) Image() Image { return Image{r} }

// Pages is RAM.Pages.
func (i Image) Pages() int { return i.r.Pages() }

// Page returns the bytes of a page by its page index, which must be in range.
func (i Image) Page(index int) []byte {
	return (*i.r.image.Load())[index*PageSize : (index+1)*PageSize : (index+1)*PageSize]
}

// Readable is RAM.Readable.
func (i Image) Readable(page int) bool { return !guardedLoad(&i.Page(page)[0]).In(i.Page(page)) }

// Replace is RAM.Replace.
func (i Image) Replace(index int, data []byte) error { return i.r.Replace(index, data) }

// DiscardPages is RAM.DiscardPages.
func (i Image) DiscardPages(first, n int) error { return i.r.DiscardPages(first, n) }

// Prefault maps pages that are about to be written. If that fails, as for a damaged page or before Linux 5.14, the
// writes fault as usual.
func (i Image) Prefault(first, n int) {
	_ = unix.Madvise((*i.r.image.Load())[first*PageSize:(first+n)*PageSize], unix.MADV_POPULATE_WRITE)
}

// Populated is RAM.Populated.
func (i Image) Populated(from, maxPages int) (start, end int, err error) {
	return i.r.Populated(from, maxPages)
}

// isSplit reports whether the Image has its own mapping.
func (r *RAM) isSplit() bool { return &(*r.image.Load())[0] != &r.mem[0] }

// SplitImage permanently gives the Image its own mapping. It must be called before the first Branch, while no page of
// the Image is in use.
func (r *RAM) SplitImage() error {
	r.repairMu.Lock()
	defer r.repairMu.Unlock()
	switch {
	case r.isSplit():
		return nil
	case len(r.damaged)+len(r.replaced) > 0 || r.uffd != 0:
		return ErrPriorDamage
	}
	image, err := unix.Mmap(r.fd, 0, len(r.mem), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED|unix.MAP_NORESERVE)
	if err != nil {
		return fmt.Errorf("map %d bytes of guest memory a second time: %w", len(r.mem), err)
	}
	r.image.Store(&image)
	return nil
}

// ImageBytes is like Bytes, but for the Image.
func (r *RAM) ImageBytes() []byte { return *r.image.Load() }

// Branch starts a branch. The guest must be stopped. Branch, Rewind, Merge and Unbranch must not be called
// concurrently.
func (r *RAM) Branch() error {
	if !r.isSplit() {
		return errors.New("guest memory has one mapping only")
	}
	release, err := r.emptyView()
	if err != nil {
		return err
	}
	defer release()
	r.repairMu.Lock()
	defer r.repairMu.Unlock()
	if len(r.damaged)+len(r.replaced) > 0 {
		return ErrPriorDamage
	}
	if err := r.remap(unix.MAP_PRIVATE); err != nil {
		return errors.Join(err, r.remap(unix.MAP_SHARED)) // the old mapping may be gone
	}
	r.branch = &branch{copies: NewPageSet(r.Pages()), replaced: map[int]int{}}
	return nil
}

// Rewind resets the guest's view in a branch to the Image. written and changed are the pages written since the last
// Rewind in the branch and in the Image, respectively. The guest must be stopped.
func (r *RAM) Rewind(written, changed *PageSet) error {
	b := r.branch
	r.repairMu.Lock()
	damaged := len(r.damaged)+len(r.replaced) > 0
	r.repairMu.Unlock()
	if damaged {
		return ErrPriorDamage
	}
	for p := range written.Pages() {
		if !b.copies.Has(p) {
			b.copies.Add(p/64, 1<<(p%64))
			b.count++
		}
	}
	// A page may have been copied without being written, if KVM prefetched it. So a changed page is unmapped even if no
	// copy is known.
	stale := runCoalescer{do: r.Unmap}
	if b.count > maxCopies {
		for p := range b.copies.Pages() {
			stale.add(p)
		}
		b.copies.Clear(0, b.copies.Words())
		b.count = 0
	}
	for p := range changed.Pages() {
		if !b.copies.Has(p) {
			stale.add(p)
		} else if !written.Has(p) && !copyPage(r.Page(p), r.Image().Page(p)) {
			return fmt.Errorf("page %d: %w", p, ErrDamaged)
		}
	}
	for p := range written.Pages() {
		if b.copies.Has(p) && !copyPage(r.Page(p), r.Image().Page(p)) {
			return fmt.Errorf("page %d: %w", p, ErrDamaged)
		}
	}
	return stale.end()
}

// runCoalescer merges consecutive pages into runs, and calls do for each run.
type runCoalescer struct {
	do       func(page, pages int) error
	first, n int
	err      error
}

func (s *runCoalescer) add(page int) {
	if s.n > 0 && page != s.first+s.n {
		_ = s.end() // the error is kept in s.err
	}
	if s.n == 0 {
		s.first = page
	}
	s.n++
}

// end flushes the last run, and returns the first error.
func (s *runCoalescer) end() error {
	if s.n > 0 && s.err == nil {
		s.err = s.do(s.first, s.n)
	}
	s.n = 0
	return s.err
}

// Merge copies the guest's view in a branch to the Image. written is as for Rewind. The guest must be stopped, and the
// Image unchanged since the last Rewind. After an error the Image is unusable.
func (r *RAM) Merge(written *PageSet) error {
	for p := range written.Pages() {
		if !copyPage(r.Image().Page(p), r.Page(p)) {
			return fmt.Errorf("page %d: %w", p, ErrDamaged)
		}
	}
	return nil
}

// Unbranch ends a branch, so that the guest's view is the Image again. The guest must be stopped, and after an error it
// must never run again.
func (r *RAM) Unbranch() error {
	release, err := r.emptyView()
	defer release()
	r.repairMu.Lock()
	defer r.repairMu.Unlock()
	err = errors.Join(err, r.remap(unix.MAP_SHARED))
	for page, fd := range r.branch.replaced {
		err = errors.Join(err, mapPage(r.mem, page, fd), unix.Close(fd))
	}
	r.branch = nil
	return err
}
