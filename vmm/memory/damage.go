package memory

import (
	"errors"
	"fmt"

	"github.com/pollux-ha/pollux/internal/bulkcopy"
	"github.com/pollux-ha/pollux/internal/memfault"
)

// ErrDamaged says that a page can't be read any more, and that nobody has mended it.
var ErrDamaged = errors.New("guest memory is damaged")

// Contains reports that the n bytes at gpa lie in one region of RAM. It does not access them.
func (r *RAM) Contains(gpa, n uint64) bool {
	_, err := r.offset(gpa, n)
	return err == nil
}

// OnDamage sets the function that mends a page which an access has found damaged. fn returns once the page holds its
// old content again, or with an error if it never will. The access then goes on, or fails with ErrDamaged. A fault on an
// unknown page ends the process, because a checkpoint could hold what was half copied. Without fn every fault is ErrDamaged. It is set before
// a guest uses the RAM.
func (r *RAM) OnDamage(fn func(page int) error) { r.mend = fn }

// NoteDamage takes note of a page that can't be read, until Mend, Replace or a discard puts another in its place, and
// reports whether that is new. A page that was replaced and can be read is not noted: the report is older than the
// replacement, and mending the page again would undo later writes. For other pages the report is believed even if they
// can be read, because some older kernels put zeros in the place of a damaged page.
func (r *RAM) NoteDamage(page int) (damaged, fresh bool) {
	r.healing.Lock()
	defer r.healing.Unlock()
	if r.damaged[page] {
		return true, false
	}
	if r.healed[page] && r.Readable(page) {
		return false, false
	}
	if r.damaged == nil {
		r.damaged = make(map[int]bool)
	}
	r.damaged[page] = true
	return true, true
}

// Readable reports whether a page can be read, by reading a byte of it.
func (r *RAM) Readable(page int) bool { return !guardedLoad(&r.mem[page*PageSize]).In(r.mem) }

// WasDamaged says that a page is noted as damaged, or has been replaced at some time.
func (r *RAM) WasDamaged(page int) bool {
	r.healing.Lock()
	defer r.healing.Unlock()
	return r.damaged[page] || r.healed[page]
}

// Mend is Replace for a page that was noted as damaged. If the page has been discarded since, data is too old and
// nothing happens.
func (r *RAM) Mend(page int, data []byte) error {
	r.healing.Lock()
	defer r.healing.Unlock()
	if !r.damaged[page] {
		return nil
	}
	return r.replace(page, data)
}

// MarkDirty makes a page count as written.
func (r *RAM) MarkDirty(page int) error {
	if page < 0 || page >= r.Pages() {
		return fmt.Errorf("page %d of %d: %w", page, r.Pages(), ErrRange)
	}
	r.markDirty(uint64(page)*PageSize, PageSize)
	return nil
}

// IsDirty says whether the VMM has written a page since the last HarvestDirty.
func (r *RAM) IsDirty(page int) bool { return r.dirty.has(page) }

// Try copies a page of the Image into p, or says with ErrDamaged that it can't be read. It mends nothing.
func (r *RAM) Try(page int, p []byte) error {
	if src := r.Image().Page(page); guardedCopy(p, src).In(src) {
		return fmt.Errorf("page %d: %w", page, ErrDamaged)
	}
	return nil
}

// Access is Read or Write for whoever can't wait for a page to be mended.
func (r *RAM) Access(gpa uint64, p []byte, write bool) error {
	off, err := r.offset(gpa, uint64(len(p)))
	if err != nil {
		return err
	}
	at := r.mem[off : off+uint64(len(p))]
	if !write {
		return r.failed(guardedCopy(p, at))
	}
	if err := r.failed(guardedCopy(at, p)); err != nil {
		return err
	}
	r.markDirty(off, uint64(len(p)))
	return nil
}

func (r *RAM) failed(fault memfault.Address) error {
	if fault == memfault.None {
		return nil
	}
	return fmt.Errorf("page %d: %w", r.faultPage(fault), ErrDamaged)
}

// copyMending copies between guest memory and other memory, and has damaged pages mended on its way.
func (r *RAM) copyMending(dst, src []byte) error {
	for {
		fault := guardedCopy(dst, src)
		if fault == memfault.None {
			return nil
		}
		if err := r.mended(fault); err != nil {
			return err
		}
	}
}

// probe makes sure that the n bytes at an offset can be read at this moment.
func (r *RAM) probe(off, n uint64) error {
	if n == 0 {
		return nil
	}
	for p := off / PageSize; p <= (off+n-1)/PageSize; {
		fault := guardedLoad(&r.mem[p*PageSize])
		if fault == memfault.None {
			p++
			continue
		}
		if err := r.mended(fault); err != nil {
			return err
		}
	}
	return nil
}

// mended has the page at a faulting address mended.
func (r *RAM) mended(fault memfault.Address) error {
	if r.mend == nil {
		return ErrDamaged
	}
	page := r.faultPage(fault)
	if err := r.mend(page); err != nil {
		return fmt.Errorf("page %d: %w: %w", page, ErrDamaged, err)
	}
	return nil
}

// faultPage is the page at an address. It panics if that is not in the guest's RAM.
func (r *RAM) faultPage(fault memfault.Address) int { return fault.Offset(r.mem) / PageSize }

// guardedCopy copies, and returns the address at which the copy faulted.
func guardedCopy(dst, src []byte) memfault.Address {
	return memfault.Catch(func() { bulkcopy.Copy(dst, src) })
}

// copyPage returns false if either page is damaged.
func copyPage(dst, src []byte) bool { return guardedCopy(dst, src).Known() == memfault.None }

// guardedLoad is guardedCopy for one byte, whose value is not used.
func guardedLoad(p *byte) memfault.Address { return memfault.Catch(func() { sink(*p) }) }

//go:noinline
func sink(byte) {}
