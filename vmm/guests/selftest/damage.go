package selftest

import (
	"errors"
	"math/rand/v2"

	"github.com/pollux-ha/pollux/vmm"
	"github.com/pollux-ha/pollux/vmm/memory"
)

// damage tracks the pages that a run has poisoned. The run's mutex guards it.
type damage struct {
	pending bool // a page is damaged
	page    int
	ours    map[int]bool // all pages poisoned in this machine, so that a late report does not blame the host
	healed  uint64
	skipped string // why no memory can be damaged here
}

// repaired returns a function that reports whether no page is damaged.
func (d *damage) repaired(r *run) func() bool {
	return func() bool {
		r.mu.Lock()
		defer r.mu.Unlock()
		return !d.pending
	}
}

// injectDamage poisons a page that the guest reads and executes but never writes, unless one is still damaged.
func (r *run) injectDamage() error {
	r.mu.Lock()
	idle := !r.damage.pending && r.damage.skipped == ""
	if idle {
		r.damage.page = int(r.report.fixedAt/memory.PageSize + rand.Uint64N(r.report.fixedSize))
		r.damage.pending = true // before the guest can hit it
		r.damage.ours[r.damage.page] = true
	}
	r.mu.Unlock()
	if !idle {
		return nil
	}
	err := r.m.InjectDamage(r.damage.page, vmm.Injection{Clean: true, Quiet: true})
	if err == nil {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.damage.pending = false
	switch {
	case errors.Is(err, vmm.ErrPageDirty): // KVM marks some read-only pages dirty; try another time
		return nil
	case errors.Is(err, memory.ErrNoPoison):
		r.damage.skipped = err.Error()
		return nil
	}
	return err
}

// heal replaces a damaged page with its captured content.
func (r *run) heal(m *vmm.Machine, f vmm.MemoryFault) {
	r.healing.Lock()
	defer r.healing.Unlock()
	if m != r.m {
		return // it is being closed
	}
	if !m.StillDamaged(f.Page) {
		return // a capture and a vCPU both hit it, and it was already replaced
	}
	r.mu.Lock()
	ours := r.damage.ours[f.Page]
	r.mu.Unlock()
	if !ours {
		_ = r.fail(checkMemory, "page %d of the guest's memory can't be read: this host's memory is damaged", f.Page)
		return
	}
	r.shadow.Lock()
	err := m.Heal(f.Page, r.shadow.page(f.Page))
	r.shadow.Unlock()
	if err != nil {
		_ = r.fail(checkDamage, "%v", err)
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.damage.healed++
	if f.Page == r.damage.page {
		r.damage.pending = false
	}
}
