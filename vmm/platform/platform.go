// Package platform defines the interfaces between device models and their machine, the machine's fixed addresses, and
// the format of saved state. Devices depend on this package, never on the machine or on KVM, so that each can be tested
// and fuzzed alone.
package platform

import (
	"sync"

	"github.com/pollux-ha/pollux/vmm/bus"
	"github.com/pollux-ha/pollux/vmm/memory"
)

// The machine's fixed addresses, all guest-physical. RAM ends below memory.LowLimit and continues at memory.HighBase.
const (
	PCIMemoryBase = 0x8000_0000 // a guest may put BARs anywhere in [PCIMemoryBase, PCIMemoryEnd) outside the ECAM
	PCIMemoryEnd  = 0xFC00_0000
	PCIWindowBase = 0xC000_0000 // without firmware BARs lie in [PCIWindowBase, PCIWindowEnd)
	PCIWindowEnd  = 0xE000_0000
	ECAMBase      = 0xE000_0000 // PCI Express configuration space, 256 buses of 1 MiB; firmware may move it
	ECAMSize      = 0x1000_0000
	IOAPICBase    = 0xFEC0_0000
	TPMBase       = 0xFED4_0000 // the registers and the buffer of a TPM's locality 0
	TPMSize       = 0x1000
	TPMControl    = 0x40 // offset of its control area
	LAPICBase     = 0xFEE0_0000
	TSSBase       = 0xFEFF_D000 // KVM_SET_TSS_ADDR, three pages
	ScratchPage   = 0xFEFF_B000 // unused, for kvm.VM.ZapMappings
	IdentityMap   = 0xFEFF_C000 // KVM_SET_IDENTITY_MAP_ADDR, one page
	FlashBase     = 0xFFC0_0000 // firmware's flash memory: variables, then code up to the reset vector
	FlashSize     = 0x0040_0000

	PMBase     = 0x600 // ACPI PM1a event (4 bytes), then PM1a control at +4 (2 bytes), PM timer at +8 (4 bytes), GPE0 at +0x20
	SerialBase = 0x3f8 // COM1, ISA IRQ 4
	SCIIRQ     = 9
	SerialIRQ  = 4
	RTCIRQ     = 8

	KeyboardIRQ = 1
	MouseIRQ    = 12

	// BIOSPCIMemoryEnd replaces PCIMemoryEnd in a machine with a BIOS, which places BARs right below the IOAPIC.
	BIOSPCIMemoryEnd = IOAPICBase

	PanicPort = 0x505 // pvpanic, ACPI device QEMU0001

	// GenerationPage is the page of RAM that starts with the VM generation ID. No firmware or memory map reports the
	// end of the first MiB as usable.
	GenerationPage = 0xF_F000
)

// Platform is the machine as a device sees it. All methods except Lock are called with the device lock held, and so is
// every callback that a device registers. This one lock serializes all device models, so a checkpoint that holds it
// sees each of them in a consistent state.
type Platform interface {
	// Lock is the device lock. A device's own goroutine (a disk worker) takes it before it touches
	// device state, guest memory or a queue.
	sync.Locker

	RAM() *memory.RAM
	Ports() *bus.Space
	MMIO() *bus.Space

	// Notify arranges for fn to run when the guest writes (any value, 2 or 4 bytes) to the MMIO
	// address; the guest's vCPU does not wait for it (ioeventfd).
	Notify(addr uint64, fn func()) (Registration, error)
	// Poll runs fn when fd is readable, level-triggered, on the machine's I/O thread.
	Poll(fd int, fn func()) (Registration, error)
	// NewMSI creates an interrupt message source, initially without a route.
	NewMSI() (MSI, error)
	// SetIRQ sets the level of an input of the IOAPIC / PIC pair (ISA IRQ or GSI number).
	SetIRQ(gsi int, level bool)

	// Output returns the destination of the guest's output.
	Output() Output
	// PowerEvent reports that the guest has requested power-off or a reset, or has crashed. It returns at once; the
	// vCPUs stop at their next exit. Later events are ignored until the machine has been reset.
	PowerEvent(PowerEvent)
}

// A frame is the unit that passes between a NIC and the network: a header followed by an Ethernet frame, which may
// still need segmentation or a checksum. The header is struct virtio_net_hdr of virtio 1.2, section 5.1.6, with the
// queue pair's number in place of num_buffers. An all-zero header describes a plain frame.
const (
	FrameHeaderBytes = 12
	// MaxFrameBytes bounds a frame with its header: 64 KiB of unsegmented data, plus the headers around it.
	MaxFrameBytes = 65550 + 64
)

// Output receives every effect of the guest that is visible outside or on disk. Implementations hold it (output
// commit), mirror it, or pass it through. Its methods are called with the device lock held.
type Output interface {
	// Transmit receives an Ethernet frame that the guest sent on NIC number nic, preceded by a header of
	// FrameHeaderBytes. It must copy the frame before it returns.
	Transmit(nic int, frame []byte)
	// Console receives bytes that the guest wrote to its console. It must copy them.
	Console(p []byte)
	// Agent receives bytes that the guest agent wrote to its channel. It must copy them.
	Agent(p []byte)
	// DiskWritten reports that data was written to a disk at a byte offset. Calls are in the order of the writes, and
	// precede the completion that the guest sees. If it returns true, the callee owns data. Otherwise the caller may
	// reuse it.
	DiskWritten(disk int, offset int64, data []byte) (kept bool)
	// DiskZeroed is like DiskWritten, and ordered with it, for n > 0 bytes that were zeroed. unmap is true if their
	// space was deallocated.
	DiskZeroed(disk int, offset, n int64, unmap bool)
}

// Registration is a registered callback. Close removes it: it is called with the device lock held, and returns once the
// callback can no longer run.
type Registration interface{ Close() error }

// MSI is a message-signalled interrupt.
type MSI interface {
	// Route sets the message. addr and data are what the guest wrote into the MSI-X table.
	Route(addr uint64, data uint32) error
	// Trigger sends it.
	Trigger()
	Close() error
}

// PowerEvent is a guest's power request, or the way in which it died.
type PowerEvent int

// The values are part of a machine's saved state: new ones are added at the end.
const (
	PowerOff        PowerEvent = iota + 1 // ACPI S5
	Reset                                 // i8042, ACPI reset register, port 0xcf9
	Crashed                               // triple fault, or an exit that KVM can't recover from
	Panicked                              // reported by the guest's kernel (pvpanic)
	WatchdogExpired                       // the guest stopped feeding its watchdog
)

// MaxPowerEvent is the highest value that a saved state may hold.
const MaxPowerEvent = WatchdogExpired

func (e PowerEvent) String() string {
	switch e {
	case PowerOff:
		return "power-off"
	case Reset:
		return "reset"
	case Crashed:
		return "crash"
	case Panicked:
		return "panic"
	case WatchdogExpired:
		return "watchdog"
	}
	return "unknown"
}

// Died reports whether the guest ended involuntarily. The operator's policy decides what follows.
func (e PowerEvent) Died() bool { return e >= Crashed && e <= WatchdogExpired }

// Resetter is a part that a machine reset returns to its power-on state. Every device is one. Reset is called with the
// device lock held, all vCPUs stopped, and the device suspended and drained. It drops in-flight requests, because their
// memory is gone. Host-side state is kept: files, taps, registrations with the platform, and operator settings such as
// a link that is down. Reset sends no interrupt, and leaves the interrupt lines low. Activate is called afterwards.
type Resetter interface{ Reset() }

// Stateful is a part of the machine whose state belongs to a checkpoint.
type Stateful interface {
	// StateID names the part, unique in its machine and stable between versions ("virtio-net0").
	StateID() string
	// StateVersion is the version of the encoding that SaveState writes.
	StateVersion() uint16
	// SaveState appends the encoded state to b. It runs in the pause of a checkpoint, with the
	// device lock held and all vCPUs stopped: it must not allocate much, block or fail.
	SaveState(b []byte) []byte
	// RestoreState loads what SaveState wrote in this or an older version. The bytes may come from a hostile or broken
	// peer: invalid ones are an error, never a panic. It runs with the device lock held and must be repeatable, because
	// a replica loads each checkpoint over the previous one. It starts nothing: Activate reissues in-flight requests.
	RestoreState(version uint16, b []byte) error
}

// Activator is a part that must start something when a restored machine is about to run. For example, a disk reissues
// its in-flight requests. Activate is called with the device lock held.
type Activator interface{ Activate() error }

// Diagnoser is a device that describes itself in support bundles.
type Diagnoser interface {
	StateID() string
	// Diagnose returns control registers and queue positions, never buffers or other guest data. The device lock is
	// held, so it must not wait, change anything or read guest memory.
	Diagnose() []string
}
