package memory

import (
	"errors"
	"fmt"

	"github.com/pollux-ha/pollux/internal/bulkcopy"
	"github.com/pollux-ha/pollux/internal/memfault"
)

// ErrDamaged means that a page is unreadable and has not been repaired.
var ErrDamaged = errors.New("guest memory is damaged")

// Contains reports whether the n bytes at gpa lie in one region of RAM. It does not access them.
func (r *RAM) Contains(gpa, n uint64) bool {
	_, err := r.offset(gpa, n)
	return err == nil
}

// OnDamage sets the function that repairs a page that an access has found damaged. fn returns once the page holds its
// old content again, or with an error if it never will. The access then continues, or fails with ErrDamaged. A fault on
// an unknown page ends the process, because a checkpoint could include half-copied data. Without fn, every fault is
// ErrDamaged. OnDamage must be called before a guest uses the RAM.
func (r *RAM) OnDamage(fn func(page int) error) { r.onDamage = fn }

// NoteDamage records a page as damaged until Repair, Replace or a discard replaces it. fresh is true if it was not
// already recorded. A page that was replaced and is readable is not recorded: the report predates the replacement, and
// repairing the page again would undo later writes. For other pages the report is trusted even if they are readable,
// because some older kernels replace a damaged page with zeros.
func (r *RAM) NoteDamage(page int) (damaged, fresh bool) {
	r.repairMu.Lock()
	defer r.repairMu.Unlock()
	if r.damaged[page] {
		return true, false
	}
	if r.replaced[page] && r.Readable(page) {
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

// WasDamaged reports whether a page is recorded as damaged or has ever been replaced.
func (r *RAM) WasDamaged(page int) bool {
	r.repairMu.Lock()
	defer r.repairMu.Unlock()
	return r.damaged[page] || r.replaced[page]
}

// Repair is Replace for a page that is recorded as damaged. If the page has been discarded since, data is stale and
// Repair does nothing.
func (r *RAM) Repair(page int, data []byte) error {
	r.repairMu.Lock()
	defer r.repairMu.Unlock()
	if !r.damaged[page] {
		return nil
	}
	return r.replace(page, data)
}

// MarkDirty marks a page dirty.
func (r *RAM) MarkDirty(page int) error {
	if page < 0 || page >= r.Pages() {
		return fmt.Errorf("page %d of %d: %w", page, r.Pages(), ErrRange)
	}
	r.markDirty(uint64(page)*PageSize, PageSize)
	return nil
}

// IsDirty reports whether the VMM has written a page since the last HarvestDirty.
func (r *RAM) IsDirty(page int) bool { return r.dirty.has(page) }

// TryReadPage copies a page of the Image into p. It returns ErrDamaged if the page is unreadable, without attempting a
// repair.
func (r *RAM) TryReadPage(page int, p []byte) error {
	if src := r.Image().Page(page); guardedCopy(p, src).In(src) {
		return fmt.Errorf("page %d: %w", page, ErrDamaged)
	}
	return nil
}

// Access is Read or Write for callers that can't wait for a repair.
func (r *RAM) Access(gpa uint64, p []byte, write bool) error {
	off, err := r.offset(gpa, uint64(len(p)))
	if err != nil {
		return err
	}
	at := r.mem[off : off+uint64(len(p))]
	if !write {
		return r.faultError(guardedCopy(p, at))
	}
	if err := r.faultError(guardedCopy(at, p)); err != nil {
		return err
	}
	r.markDirty(off, uint64(len(p)))
	return nil
}

func (r *RAM) faultError(fault memfault.Address) error {
	if fault == memfault.None {
		return nil
	}
	return fmt.Errorf("page %d: %w", r.faultPage(fault), ErrDamaged)
}

// copyWithRepair copies between guest memory and other memory, waiting for the repair of any damaged page that it hits.
func (r *RAM) copyWithRepair(dst, src []byte) error {
	for {
		fault := guardedCopy(dst, src)
		if fault == memfault.None {
			return nil
		}
		if err := r.repairFault(fault); err != nil {
			return err
		}
	}
}

// probe ensures that the n bytes at off are currently readable.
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
		if err := r.repairFault(fault); err != nil {
			return err
		}
	}
	return nil
}

// repairFault waits for the repair of the page at a faulting address.
func (r *RAM) repairFault(fault memfault.Address) error {
	if r.onDamage == nil {
		return ErrDamaged
	}
	page := r.faultPage(fault)
	if err := r.onDamage(page); err != nil {
		return fmt.Errorf("page %d: %w: %w", page, ErrDamaged, err)
	}
	return nil
}

// faultPage returns the page index of a faulting address. It panics if the address is not in guest RAM.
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
