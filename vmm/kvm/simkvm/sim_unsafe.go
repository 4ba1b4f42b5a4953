// Package simkvm is a user-space stand-in for /dev/kvm that runs the ledger guest and no other. Package kvm uses it
// when built with -tags simkvm, so that cluster tests run natively on machines without KVM. Releases never contain it.
//
// It implements the ioctls of Documentation/virt/kvm/api.rst that the VMM needs. Only vCPU 0 runs. Interrupts come from
// MSIs, IOAPIC edges and the x2APIC's one-shot timer; the state of the PIC, PIT and FPU is stored and has no effect. It
// is no evidence of how KVM behaves.
package simkvm

import (
	"encoding/binary"
	"sync"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/vmm/cpu"
)

// object is what a descriptor refers to: the system, a VM or a vCPU.
type object interface {
	ioctl(r request) (int, error)
}

var objects sync.Map // by descriptor

// request is an ioctl. Its number is the low byte of the code, as in include/uapi/linux/kvm.h.
type request struct {
	number  uint8
	size    int
	value   uintptr
	pointer unsafe.Pointer
}

func arg[T any](r request) *T { return (*T)(r.pointer) }

func (r request) bytes() []byte { return unsafe.Slice(arg[byte](r), r.size) }

// entries returns the array that follows an argument whose first field is the count.
func entries[T any](r request) []T {
	return unsafe.Slice((*T)(unsafe.Add(r.pointer, r.size)), *arg[uint32](r))
}

// Open opens the device.
func Open() (int, error) { return register(system{}) }

// register allocates a real descriptor for o, because callers mmap a vCPU's descriptor.
func register(o object) (int, error) {
	fd, err := unix.MemfdCreate("simkvm", unix.MFD_CLOEXEC)
	if err == nil {
		objects.Store(fd, o)
	}
	return fd, err
}

// Close closes any descriptor of this package.
func Close(fd int) error {
	o, _ := objects.LoadAndDelete(fd)
	if c, ok := o.(*vcpu); ok {
		_ = unix.Munmap(c.shared) // fails only if createVCPU could not map it
	}
	return unix.Close(fd)
}

// Ioctl takes a value or a pointer, depending on the code. Unknown requests fail with EINVAL.
func Ioctl(fd int, code, value uintptr, pointer unsafe.Pointer) (int, error) {
	found, _ := objects.Load(fd)
	o, ok := found.(object)
	if !ok {
		return 0, unix.EBADF
	}
	return o.ioctl(request{number: uint8(code), size: int(code >> 16 & 0x3fff), value: value, pointer: pointer})
}

const (
	getAPIVersion     = 0x00
	createVM          = 0x01
	getMSRIndexList   = 0x02
	checkExtension    = 0x03
	getVCPUMmapSize   = 0x04
	getSupportedCPUID = 0x05
)

// capabilities are the required ones of kvm/caps.go, and the limits for memory slots (10) and vCPUs (66).
var capabilities = map[uintptr]int{
	0: 1, 3: 1, 4: 1, 7: 1, 10: maxSlots, 14: 1, 16: 1, 33: 1, 35: 1, 36: 1, 37: 1, 39: 1, 41: 1, 50: 1, 55: 1, 56: 1, 61: 1, 66: 64,
	77: 1, 122: 1, 136: 1, capManualDirtyLog: 1 | dirtyLogInitiallySet,
}

// cpuidEntry is struct kvm_cpuid_entry2.
type cpuidEntry struct {
	function, index, flags uint32
	registers              [4]uint32
	_                      [3]uint32
}

var le = binary.LittleEndian

// supportedCPUID claims x86-64-v2 with RDRAND, under a vendor name that no real host can be paired with.
var supportedCPUID = []cpuidEntry{
	{function: 0, registers: [4]uint32{1, le.Uint32([]byte("Simu")), le.Uint32([]byte("dKVM")), le.Uint32([]byte("late"))}},
	{function: 1, registers: [4]uint32{0x600, 0, 0x40b8_2201, 0x078b_fbff}},
	{function: 0x8000_0000, registers: [4]uint32{0x8000_0008}},
	{function: 0x8000_0001, registers: [4]uint32{0, 0, 1, 0x2010_0800}},
	{function: 0x8000_0008, registers: [4]uint32{48<<8 | 40}},
}

type system struct{}

func (system) ioctl(r request) (int, error) {
	switch r.number {
	case getAPIVersion:
		return 12, nil
	case createVM:
		return register(&vm{ioEvents: map[uint64]int{}})
	case checkExtension:
		return capabilities[r.value], nil
	case getVCPUMmapSize:
		return sharedSize, nil
	case getSupportedCPUID:
		*arg[uint32](r) = uint32(copy(entries[cpuidEntry](r), supportedCPUID))
	case getMSRIndexList:
		for i, msr := range cpu.MSRs {
			entries[uint32](r)[i] = msr.Index
		}
		*arg[uint32](r) = uint32(len(cpu.MSRs))
	default:
		return 0, unix.EINVAL
	}
	return 0, nil
}

var started = time.Now()

// now drives kvmclock, the TSC and the APIC timer, all at 1 GHz.
func now() uint64 { return uint64(time.Since(started)) }
