package memory

import (
	"errors"
	"fmt"

	"golang.org/x/sys/unix"
)

// A branch lets a guest run on the RAM file without changing it. The guest's view becomes a private mapping, so the kernel copies each page that is
// written. The file is the Image: it may be brought to a later state meanwhile, and Rewind then brings the guest's view there too.

// branch is what a RAM knows while the guest's view is a private one.
type branch struct {
	copies *PageSet    // pages of which the guest's view has a copy of its own
	count  int         // of them
	healed map[int]int // files of pages that were replaced meanwhile, by page. The guest's view gets them when the branch ends
}

// copiesMax is how many pages a branch keeps copies of beyond those that were written since the last Rewind: 64 MiB. To fill a copy anew costs a tenth
// of what it costs the guest to get one.
const copiesMax = 16 << 10

// ErrWorn refuses a branch. A page that was replaced is not in the RAM file, of which the branch is a view.
var ErrWorn = errors.New("this host's memory has had an error under the guest")

// Image is the RAM file, whatever the guest sees. Without a branch the two are the same.
type Image struct{ r *RAM }

// Image returns the RAM's.
func (r *RAM) Image() Image { return Image{r} }

// Pages is RAM.Pages.
func (i Image) Pages() int { return i.r.Pages() }

// Page returns the bytes of a page by its page index, which must be in range.
func (i Image) Page(index int) []byte {
	return (*i.r.image.Load())[index*PageSize : (index+1)*PageSize : (index+1)*PageSize]
}

// Replace is RAM.Replace.
func (i Image) Replace(index int, data []byte) error { return i.r.Replace(index, data) }

// DiscardPages is RAM.DiscardPages.
func (i Image) DiscardPages(first, n int) error { return i.r.DiscardPages(first, n) }

// Prefault maps pages that are about to be written. If that fails, as for a damaged page or before Linux 5.14, the writes fault as usual.
func (i Image) Prefault(first, n int) {
	_ = unix.Madvise((*i.r.image.Load())[first*PageSize:(first+n)*PageSize], unix.MADV_POPULATE_WRITE)
}

// Populated is RAM.Populated.
func (i Image) Populated(from, most int) (start, end int, err error) {
	return i.r.Populated(from, most)
}

// parted reports that the Image has a mapping of its own.
func (r *RAM) parted() bool { return &(*r.image.Load())[0] != &r.mem[0] }

// Part gives the Image a mapping of its own, for good. It comes before the first Branch, and nobody may be using a page of the Image meanwhile.
func (r *RAM) Part() error {
	r.healing.Lock()
	defer r.healing.Unlock()
	switch {
	case r.parted():
		return nil
	case len(r.damaged)+len(r.healed) > 0 || r.uffd != 0:
		return ErrWorn
	}
	image, err := unix.Mmap(r.fd, 0, len(r.mem), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED|unix.MAP_NORESERVE)
	if err != nil {
		return fmt.Errorf("map %d bytes of guest memory a second time: %w", len(r.mem), err)
	}
	r.adviseHuge(image)
	r.image.Store(&image)
	return nil
}

// ImageBytes is Bytes of the Image.
func (r *RAM) ImageBytes() []byte { return *r.image.Load() }

// Branch begins a branch. The guest does not run. Branch, Rewind, Merge and Unbranch are called one at a time.
func (r *RAM) Branch() error {
	if !r.parted() {
		return errors.New("guest memory has one mapping only")
	}
	release, err := r.emptyView()
	if err != nil {
		return err
	}
	defer release()
	r.healing.Lock()
	defer r.healing.Unlock()
	if len(r.damaged)+len(r.healed) > 0 {
		return ErrWorn
	}
	if err := r.remap(unix.MAP_PRIVATE); err != nil {
		return errors.Join(err, r.remap(unix.MAP_SHARED)) // the old mapping may be gone
	}
	r.branch = &branch{copies: NewPageSet(r.Pages()), healed: map[int]int{}}
	return nil
}

// Rewind makes the guest's view of a branch what the Image holds. written are the pages that were written in the branch since the last Rewind, and
// changed those that were in the Image. The guest does not run.
func (r *RAM) Rewind(written, changed *PageSet) error {
	b := r.branch
	r.healing.Lock()
	worn := len(r.damaged)+len(r.healed) > 0
	r.healing.Unlock()
	if worn {
		return ErrWorn
	}
	for p := range written.Pages() {
		if !b.copies.Has(p) {
			b.copies.Add(p/64, 1<<(p%64))
			b.count++
		}
	}
	// A page may have been copied without being written, when KVM has asked for it ahead. So it is dropped even where no copy is known.
	stale := runs{do: r.Unmap}
	if b.count > copiesMax {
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

// runs joins pages that follow one another.
type runs struct {
	do       func(page, pages int) error
	first, n int
	err      error
}

func (s *runs) add(page int) {
	if s.n > 0 && page != s.first+s.n {
		_ = s.end() // it is kept
	}
	if s.n == 0 {
		s.first = page
	}
	s.n++
}

// end does the last run, and returns the first error.
func (s *runs) end() error {
	if s.n > 0 && s.err == nil {
		s.err = s.do(s.first, s.n)
	}
	s.n = 0
	return s.err
}

// Merge makes the Image what the guest sees in a branch. written are as for Rewind. The guest does not run, and the Image has not changed since the last
// Rewind. After an error the Image is of no use.
func (r *RAM) Merge(written *PageSet) error {
	for p := range written.Pages() {
		if !copyPage(r.Image().Page(p), r.Page(p)) {
			return fmt.Errorf("page %d: %w", p, ErrDamaged)
		}
	}
	return nil
}

// Unbranch ends a branch: the guest's view is the Image again. The guest does not run. After an error it must never run again.
func (r *RAM) Unbranch() error {
	release, err := r.emptyView()
	defer release()
	r.healing.Lock()
	defer r.healing.Unlock()
	err = errors.Join(err, r.remap(unix.MAP_SHARED))
	for page, fd := range r.branch.healed {
		err = errors.Join(err, mapPage(r.mem, page, fd), unix.Close(fd))
	}
	r.branch = nil
	return err
}
