package selftest

import (
	"errors"
	"math/rand/v2"

	"github.com/pollux-ha/pollux/vmm"
	"github.com/pollux-ha/pollux/vmm/memory"
)

// damage is what a run knows of pages that it has damaged. The run's mutex guards it.
type damage struct {
	waits   bool // a page is damaged
	page    int
	ours    map[int]bool // all that were damaged in this machine: whoever says so late must not blame the host for it
	healed  uint64
	skipped string // why no memory can be damaged here
}

// mended says whether no page is damaged.
func (d *damage) mended(r *run) func() bool {
	return func() bool {
		r.mu.Lock()
		defer r.mu.Unlock()
		return !d.waits
	}
}

// injectDamage damages a page that the guest reads and executes, and never writes, unless there is a damaged one still.
func (r *run) injectDamage() error {
	r.mu.Lock()
	idle := !r.damage.waits && r.damage.skipped == ""
	if idle {
		r.damage.page = int(r.report.fixedAt/memory.PageSize + rand.Uint64N(r.report.fixedSize))
		r.damage.waits = true // before the guest can meet it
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
	r.damage.waits = false
	switch {
	case errors.Is(err, vmm.ErrPageDirty): // KVM counts some that are only read; another time
		return nil
	case errors.Is(err, memory.ErrNoPoison):
		r.damage.skipped = err.Error()
		return nil
	}
	return err
}

// heal puts what was captured of a page in the place of a damaged one.
func (r *run) heal(m *vmm.Machine, f vmm.MemoryFault) {
	r.healing.Lock()
	defer r.healing.Unlock()
	if m != r.m {
		return // it is being closed
	}
	if !m.StillDamaged(f.Page) {
		return // a capture and a vCPU have both met it, and it was replaced for the other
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
		r.damage.waits = false
	}
}
