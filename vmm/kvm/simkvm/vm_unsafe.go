package simkvm

import (
	"sync"
	"unsafe"

	"golang.org/x/sys/unix"
)

const (
	createVCPU          = 0x41
	getDirtyLog         = 0x42
	setUserMemoryRegion = 0x46
	setTSSAddr          = 0x47
	setIdentityMapAddr  = 0x48
	createIRQChip       = 0x60
	irqLine             = 0x61
	getIRQChip          = 0x62
	setIRQChip          = 0x63
	setGSIRouting       = 0x6a
	createPIT2          = 0x77
	ioEventFD           = 0x79
	setClock            = 0x7b
	getClock            = 0x7c
	getPIT2             = 0x9f
	setPIT2             = 0xa0
	enableCap           = 0xa3
	signalMSI           = 0xa5
	clearDirtyLog       = 0xc0
	setMSRFilter        = 0xc6

	capManualDirtyLog    = 168
	dirtyLogInitiallySet = 2
	memLogDirtyPages     = 1
	ioEventDeassign      = 4

	maxSlots = 32
	pageSize = 4096
)

// Arguments: struct kvm_userspace_memory_region, kvm_dirty_log, kvm_clear_dirty_log, kvm_ioeventfd, kvm_enable_cap and
// kvm_msi.
type (
	memoryRegion struct {
		slot, flags uint32
		addr, size  uint64
		memory      *byte
	}
	dirtyLog struct {
		slot   uint32
		bitmap *uint64
	}
	dirtyLogClear struct {
		slot, pages uint32
		first       uint64
		bitmap      *uint64
	}
	ioEvent struct {
		_, addr      uint64
		_, fd, flags uint32
	}
	capability struct {
		number uint32
		arg    uint64
	}
	msi struct{ addr, _, data uint32 }
)

type slot struct {
	addr   uint64
	memory []byte
	dirty  []uint64 // nil without logging
}

// vm is a virtual machine. Its lock also covers the vCPUs, which hold it while they execute instructions.
type vm struct {
	queue, mu sync.Mutex

	slots          [maxSlots]slot
	vcpus          []*vcpu
	ioEvents       map[uint64]int // eventfds by address
	initiallyDirty bool
	clockOffset    uint64
	chips          [3][512]byte
	pit            [112]byte
}

// lock acquires mu fairly: a running vCPU can't reacquire it while another thread is waiting.
func (m *vm) lock() {
	m.queue.Lock()
	m.mu.Lock()
	m.queue.Unlock()
}

func (m *vm) ioctl(r request) (int, error) {
	m.lock()
	defer m.mu.Unlock()
	switch r.number {
	case setTSSAddr, setIdentityMapAddr, createIRQChip, setGSIRouting, createPIT2, setMSRFilter:
	case checkExtension:
		return capabilities[r.value], nil
	case createVCPU:
		return m.createVCPU()
	case enableCap:
		if c := arg[capability](r); c.number == capManualDirtyLog {
			m.initiallyDirty = c.arg&dirtyLogInitiallySet != 0
		}
	case setUserMemoryRegion:
		m.setMemory(arg[memoryRegion](r))
	case getDirtyLog, clearDirtyLog:
		return 0, m.dirtyLog(r)
	case ioEventFD:
		if e := arg[ioEvent](r); e.flags&ioEventDeassign != 0 {
			delete(m.ioEvents, e.addr)
		} else {
			m.ioEvents[e.addr] = int(e.fd)
		}
	case irqLine:
		m.setLine(*arg[irqLevel](r))
	case signalMSI:
		if id := int(uint8(arg[msi](r).addr >> 12)); id < len(m.vcpus) {
			m.vcpus[id].interrupt(uint8(arg[msi](r).data))
		}
	case getClock:
		*arg[uint64](r) = now() + m.clockOffset
	case setClock:
		m.clockOffset = *arg[uint64](r) - now()
	case getIRQChip:
		copy(r.bytes()[8:], m.chips[*arg[byte](r)][:])
	case setIRQChip:
		copy(m.chips[*arg[byte](r)][:], r.bytes()[8:])
	case getPIT2:
		copy(r.bytes(), m.pit[:])
	case setPIT2:
		copy(m.pit[:], r.bytes())
	default:
		return 0, unix.EINVAL
	}
	return 0, nil
}

func (m *vm) setMemory(r *memoryRegion) {
	s, pages := &m.slots[r.slot], r.size/pageSize
	s.addr, s.memory = r.addr, unsafe.Slice(r.memory, r.size)
	if r.flags&memLogDirtyPages == 0 {
		s.dirty = nil
	} else if s.dirty == nil {
		s.dirty = make([]uint64, (pages+63)/64)
		for page := uint64(0); m.initiallyDirty && page < pages; page++ {
			s.dirty[page/64] |= 1 << (page % 64)
		}
	}
}

func (m *vm) dirtyLog(r request) error {
	dirty := m.slots[*arg[uint32](r)].dirty
	if dirty == nil {
		return unix.ENOENT
	}
	if r.number == getDirtyLog {
		copy(unsafe.Slice(arg[dirtyLog](r).bitmap, len(dirty)), dirty)
		return nil
	}
	c := arg[dirtyLogClear](r)
	for i, word := range unsafe.Slice(c.bitmap, (c.pages+63)/64) {
		dirty[int(c.first/64)+i] &^= word
	}
	return nil
}

// guestAddress translates a host virtual address to a guest-physical address.
func (m *vm) guestAddress(host uintptr) (uint64, bool) {
	for _, s := range m.slots {
		if offset := host - uintptr(unsafe.Pointer(unsafe.SliceData(s.memory))); offset < uintptr(len(s.memory)) {
			return s.addr + uint64(offset), true
		}
	}
	return 0, false
}
