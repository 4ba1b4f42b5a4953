package vmm

import (
	"cmp"
	"fmt"

	"github.com/pollux-ha/pollux/vmm/kvm"
	"github.com/pollux-ha/pollux/vmm/memory"
)

// memorySlot is a KVM memory slot. A large guest has many, because enabling, disabling or reading one slot's dirty log
// delays a concurrent pause.
type memorySlot struct {
	gpa          uint64
	first, pages int // page indexes; first is a multiple of 64
}

const (
	slotBytes = 1 << 30 // minimum size
	// fewSlots is the number of slots that every KVM supports, minus a reserve for firmware and future use. Since Linux
	// 5.12 there are 32,764.
	fewSlots  = 480
	manySlots = 4096
)

// memorySlots divides the RAM into fewer than limit slots.
func memorySlots(ram *memory.RAM, limit int) (slots []memorySlot) {
	step := uint64(slotBytes)
	for ram.Size()/step+2 > uint64(limit) {
		step *= 2
	}
	for _, r := range ram.Regions() {
		for off := uint64(0); off < r.Size; off += step {
			slots = append(slots, memorySlot{
				gpa: r.GPA + off, first: int((r.Offset + off) / memory.PageSize), pages: int(min(step, r.Size-off) / memory.PageSize),
			})
		}
	}
	return slots
}

// maxSlots returns how many memory slots to use at most on this host.
func (m *Machine) maxSlots() int {
	if m.vm.Extension(kvm.CapNrMemslots) > 2*manySlots {
		return manySlots
	}
	return fewSlots
}

// words returns the slot's range of bitmap words.
func (s memorySlot) words() (from, to int) { return s.first / 64, (s.first + s.pages + 63) / 64 }

// slotMapper is the part of kvm.VM that setSlot uses.
type slotMapper interface {
	SetMemory(slot uint32, gpa uint64, mem []byte, logDirty bool) error
}

// setSlot registers a slot with KVM, or switches its dirty logging.
func setSlot(vm slotMapper, ram *memory.RAM, number int, s memorySlot, logDirty bool) error {
	mem := ram.Bytes()[s.first*memory.PageSize : (s.first+s.pages)*memory.PageSize]
	return vm.SetMemory(uint32(number), s.gpa, mem, logDirty)
}

// ringMinBytes is the smallest guest that uses dirty rings by default. Bitmaps are read whole in every pause, at a few
// microseconds per GiB.
var ringMinBytes uint64 = 16<<30 + 1

// ringEntries is the number of pages that a vCPU may dirty before its ring must be collected. The ring also has
// room for the entries of all hot pages.
var ringEntries = 1 << 14

// chooseLog selects dirty rings or bitmaps. It must be called before the vCPUs are created.
func (m *Machine) chooseLog() error {
	first := kvm.AllWritten
	// The dirty pages of many vCPUs are counted often (see busyWatch), and only rings make that cheap.
	if m.cfg.DirtyRings || m.ram.Size() >= ringMinBytes || m.manyVCPUs() {
		err := m.vm.UseDirtyRings(ringEntries + m.cfg.HotPages)
		if err == nil {
			first = kvm.NoneWritten
		} else {
			m.log.Info(fmt.Sprintf("each checkpoint's pause takes some milliseconds longer for every 100 GiB of the guest's memory: %v", err))
		}
	}
	return m.vm.SetInitialLog(first)
}

// guestLog returns the log that chooseLog selected. The vCPUs must exist.
func (m *Machine) guestLog(d *dirtyLog) guestLog {
	var rings []dirtyRing
	for _, v := range m.vcpus {
		if r := v.kvm.DirtyRing(); r != nil {
			rings = append(rings, r)
		}
	}
	maxHot := cmp.Or(m.cfg.HotPages, defaultMaxHot)
	if rings == nil {
		return newBitmapLog(d, m.vm, m.slots, maxHot)
	}
	return newRingLog(d, m.vm, m.ram.Unmap, m.slots, rings, min(maxHot, kvm.MaxRingEntries-ringEntries))
}

// dirtyRingFull drains the rings, so that a vCPU whose ring is full can continue.
func (m *Machine) dirtyRingFull() error {
	l, ok := m.dirty.kvm.(*ringLog)
	if !ok {
		return errRing
	}
	return l.drainRings()
}
