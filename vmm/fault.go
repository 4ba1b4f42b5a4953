package vmm

import (
	"errors"
	"fmt"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/vmm/kvm"
	"github.com/pollux-ha/pollux/vmm/memory"
	"github.com/pollux-ha/pollux/vmm/platform"
)

// vcpuFault is a memory fault that a vCPU is blocked on.
type vcpuFault struct {
	page int
	// access is true if KVM passed the access to user space as MMIO. It is completed on the repaired page, and until
	// then the vCPU's state can't be saved.
	access bool
}

// damage tracks a Machine's unreadable pages.
type damage struct {
	sync.Mutex
	pages  map[int]*damagedPage
	gaveUp bool // no more repairs until the next Start
}

// damagedPage is a page that is waiting for Heal.
type damagedPage struct {
	since  time.Time
	needed bool // a vCPU or device is waiting for it
	done   chan struct{}
}

// errGaveUp means that a damaged page will not be repaired.
var errGaveUp = errors.New("it will not be repaired")

// inRAM reports whether a guest-physical address is backed by RAM.
func (m *Machine) inRAM(gpa uint64) bool { return m.ram.Contains(gpa, 1) }

// drainKicks consumes this thread's pending kick signals, which ended KVM_RUN.
func (v *vcpu) drainKicks() {
	var info siginfo
	for takeSignal(&kicks, &info) {
	}
}

// handleBusError handles a memory error that the kernel signaled to this vCPU's thread during KVM_RUN. busy is true if
// the vCPU has a device access in progress; it will hit the page again later.
func (v *vcpu) handleBusError(e kvm.BusError, busy bool) {
	off, ok := offsetIn(v.m.ram.Bytes(), e.Addr)
	switch {
	case !ok:
		v.m.hostFault(fmt.Errorf("memory error outside of the guest's RAM, of kind %d", e.Code))
	case busy || e.Code == busAO:
		v.m.FoundDamaged(off / memory.PageSize)
	default:
		v.faultAt(v.m.gpaOf(off), false)
	}
}

// gpaOf converts an offset in the RAM file to a guest-physical address.
func (m *Machine) gpaOf(off int) uint64 {
	for _, r := range m.ram.Regions() {
		if o := uint64(off); o >= r.Offset && o-r.Offset < r.Size {
			return r.GPA + o - r.Offset
		}
	}
	return 0
}

func (m *Machine) pageOf(gpa uint64) int {
	for _, r := range m.ram.Regions() {
		if gpa >= r.GPA && gpa-r.GPA < r.Size {
			return int((gpa - r.GPA + r.Offset) / memory.PageSize)
		}
	}
	return -1
}

// faultAt makes the vCPU wait for Heal, unless the page has been repaired in the meantime.
func (v *vcpu) faultAt(gpa uint64, access bool) {
	f := &vcpuFault{page: v.m.pageOf(gpa), access: access}
	for {
		if f.page < 0 || v.m.ram.Readable(f.page) {
			if access && v.accessRAM() {
				return
			}
			if !v.falseAlarm(f.page) {
				v.fault.Store(f) // the state can't be saved with an access half done
				v.m.hostFault(fmt.Errorf("KVM can't use page %d of guest memory, which can be read", f.page))
				return
			}
			if !access {
				return
			}
			continue
		}
		if v.m.cfg.OnMemoryFault == nil {
			v.crash("a page of guest memory can't be read", zap.Uint64("gpa", gpa))
			return
		}
		v.fault.Store(f)
		if v.m.reportFault(MemoryFault{Page: f.page, GPA: gpa, VCPU: v.id}) != nil {
			return
		}
		// The page has just been repaired. The repairing thread may have seen the fault and already completed the
		// access.
		g := &v.m.gate
		g.Lock()
		waits := v.fault.CompareAndSwap(f, nil)
		g.Unlock()
		if !waits {
			return
		}
	}
}

// maxInstruction is the maximum length of an x86 instruction, in bytes.
const maxInstruction = 15

// fetchFault reports whether KVM failed to emulate an instruction because it lies in a damaged page, and if so makes
// the vCPU wait for that page.
func (v *vcpu) fetchFault() bool {
	var r kvm.Regs
	var s kvm.Sregs
	if v.kvm.Regs(&r) != nil || v.kvm.Sregs(&s) != nil {
		return false
	}
	at := s.CS.Base + r.RIP
	for _, linear := range []uint64{at, at + maxInstruction - 1} {
		gpa, ok, err := v.kvm.Translate(linear)
		if err != nil || !ok || !v.m.inRAM(gpa) {
			continue
		}
		page := v.m.pageOf(gpa)
		if !v.m.ram.Readable(page) {
			v.faultAt(gpa, false)
			return true
		}
		if v.m.ram.WasDamaged(page) && v.falseAlarm(page) {
			return true
		}
	}
	return false
}

// A vCPU retries a page that turns out to be readable up to maxFalseAlarms times in a row, each less than alarmWindow
// after the last.
const (
	maxFalseAlarms = 16
	alarmWindow    = time.Second
)

// falseAlarm counts a fault on a page that turns out to be readable: it was repaired in the meantime, perhaps for
// another vCPU. It returns false if this has happened too often for that to be the cause.
func (v *vcpu) falseAlarm(page int) bool {
	now := time.Now()
	if page != v.alarmed || now.Sub(v.alarmedAt) > alarmWindow {
		v.falseAlarms = 0
	}
	v.alarmed, v.alarmedAt = page, now
	v.falseAlarms++
	return v.falseAlarms <= maxFalseAlarms
}

// reportFault reports a damaged page once, and a second time if the first fault was optional and the page is now
// needed. It returns nil if the page is no longer damaged.
func (m *Machine) reportFault(f MemoryFault) *damagedPage {
	damaged, fresh := m.ram.NoteDamage(f.Page)
	if !damaged {
		return nil
	}
	if b := m.branch.Load(); b != nil {
		b.fail(fmt.Errorf("page %d: %w", f.Page, ErrMemoryFault))
	}
	d := &m.damage
	d.Lock()
	defer d.Unlock()
	p := d.pages[f.Page]
	if fresh && p != nil { // replaced in the meantime, while a replica's memory was being loaded
		close(p.done)
		delete(d.pages, f.Page)
		p = nil
	}
	if p != nil && (p.needed || f.Optional) {
		return p
	}
	if p == nil {
		if d.pages == nil {
			d.pages = make(map[int]*damagedPage)
		}
		p = &damagedPage{since: time.Now(), done: make(chan struct{})}
		d.pages[f.Page] = p
	}
	p.needed = !f.Optional
	f.Since = p.since
	m.log.Error("a page of guest memory can't be read", zap.Int("page", f.Page), zap.Uint64("gpa", f.GPA),
		zap.Int("vcpu", f.VCPU), zap.Bool("action_optional", f.Optional))
	if m.cfg.OnMemoryFault != nil {
		go m.cfg.OnMemoryFault(f)
	}
	return p
}

// repairForDevice blocks a device's thread, with the device lock held, until a damaged page that it has hit is
// repaired.
func (m *Machine) repairForDevice(page int) error {
	if m.cfg.OnMemoryFault == nil {
		m.log.Error("a page of guest memory that a device needs can't be read", zap.Int("page", page))
		m.PowerEvent(platform.Crashed)
		return errGaveUp
	}
	p := m.reportFault(MemoryFault{Page: page, GPA: m.gpaOf(page * memory.PageSize), VCPU: -1})
	if p == nil {
		return nil
	}
	m.damage.Lock()
	gaveUp := m.damage.gaveUp
	m.damage.Unlock()
	if gaveUp || m.branch.Load() != nil {
		return errGaveUp
	}
	<-p.done
	m.damage.Lock()
	defer m.damage.Unlock()
	if m.damage.gaveUp {
		return errGaveUp
	}
	return nil
}

// FoundDamaged reports an unreadable page that the guest has not accessed.
func (m *Machine) FoundDamaged(page int) {
	m.reportFault(MemoryFault{Page: page, GPA: m.gpaOf(page * memory.PageSize), VCPU: -1, Optional: true})
}

// Injection holds the options of InjectDamage.
type Injection struct {
	Clean bool // fail if the page was written since the last capture
	Dirty bool // mark the page dirty
	// Quiet leaves the page undetected until the guest accesses it. Otherwise it is reported at once, as the kernel
	// does with errors found by scrubbing.
	Quiet bool
}

// ErrPageDirty means that a page has been written since the last capture.
var ErrPageDirty = errors.New("the page has been written since the last checkpoint")

// InjectDamage makes a page behave as if its memory were damaged.
func (m *Machine) InjectDamage(page int, how Injection) error {
	if err := m.injectDamage(page, how); err != nil {
		return err
	}
	if !how.Quiet {
		m.FoundDamaged(page)
	}
	return nil
}

func (m *Machine) injectDamage(page int, how Injection) error {
	if how.Clean {
		// Poison unmaps the page first. If a vCPU read it just then, KVM could map it writable and log it as dirty.
		defer m.holdVCPUs()()
	}
	m.Lock() // excludes checkpoints
	defer m.Unlock()
	if how.Clean {
		if dirty, err := m.PageDirty(page); err != nil {
			return err
		} else if dirty {
			return fmt.Errorf("page %d: %w", page, ErrPageDirty)
		}
	}
	if how.Dirty {
		if err := m.ram.MarkDirty(page); err != nil {
			return err
		}
	}
	return m.ram.Poison(page)
}

// GiveUpDamage abandons the repair of damaged pages. Devices that are waiting for one fail, and vCPUs wait until Stop.
// The caller must already have blocked all of the guest's output.
func (m *Machine) GiveUpDamage() {
	d := &m.damage
	d.Lock()
	defer d.Unlock()
	if d.gaveUp {
		return
	}
	d.gaveUp = true
	for _, p := range d.pages {
		close(p.done)
	}
	d.pages = nil
}

// forgetDamage undoes GiveUpDamage for a new run, which has different memory contents.
func (m *Machine) forgetDamage() {
	m.damage.Lock()
	defer m.damage.Unlock()
	m.damage.gaveUp = false
}

// clearDamage removes a page that is readable again from the damaged set.
func (m *Machine) clearDamage(page int) {
	d := &m.damage
	d.Lock()
	defer d.Unlock()
	if p := d.pages[page]; p != nil {
		close(p.done)
		delete(d.pages, page)
	}
}

// awaitHeal parks the thread until its page is repaired or it is called to the gate.
func (v *vcpu) awaitHeal() {
	g := &v.m.gate
	g.Lock()
	for v.fault.Load() != nil && !v.m.attention.Load() {
		g.wait()
	}
	g.Unlock()
}

// Heal replaces a damaged page with a fresh one that holds data, and wakes the threads waiting for it. It may be called
// at any time. The page is not marked dirty, because the replica already has data. A page that was discarded after it
// was found damaged is left unchanged.
func (m *Machine) Heal(page int, data []byte) error {
	if err := m.ram.Repair(page, data); err != nil {
		return fmt.Errorf("repair a page of guest memory: %w", err)
	}
	m.healed(page)
	return nil
}

// StillDamaged reports whether a reported page is still unreadable. If not, it wakes the threads waiting for the page.
func (m *Machine) StillDamaged(page int) bool {
	if damaged, _ := m.ram.NoteDamage(page); damaged {
		return true
	}
	m.healed(page)
	return false
}

// healed wakes the threads waiting for a page that is readable again.
func (m *Machine) healed(page int) {
	m.clearDamage(page)
	var again []MemoryFault
	g := &m.gate
	g.Lock()
	for _, v := range m.vcpus {
		f := v.fault.Load()
		if f == nil || f.page != page {
			continue
		}
		if f.access && !v.accessRAM() {
			again = append(again, MemoryFault{Page: page, GPA: m.gpaOf(page * memory.PageSize), VCPU: v.id})
			continue
		}
		v.fault.Store(nil)
	}
	g.broadcast()
	g.Unlock()
	for _, f := range again {
		if m.reportFault(f) == nil {
			m.healed(page)
		}
	}
}

// accessRAM performs a RAM access that KVM reported as MMIO, while the vCPU's thread waits. It returns false if the
// page is damaged again.
func (v *vcpu) accessRAM() bool {
	a := v.kvm.MMIO()
	err := v.m.ram.Access(a.Addr, a.Data, a.Write)
	if errors.Is(err, memory.ErrDamaged) {
		return false
	}
	if err != nil { // it extends past RAM, where there is no device
		for i := range a.Data {
			a.Data[i] = 0xff
		}
	}
	v.halfDone = true
	return true
}

// PageDirty reports whether a page has been written since the last capture. It may be called while the guest runs.
func (m *Machine) PageDirty(page int) (bool, error) {
	if page < 0 || page >= m.ram.Pages() {
		return false, fmt.Errorf("page %d of %d: %w", page, m.ram.Pages(), memory.ErrRange)
	}
	return m.dirty.has(page)
}
