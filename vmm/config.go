package vmm

import (
	"errors"
	"io"
	"net"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/vmm/cpu"
	"github.com/pollux-ha/pollux/vmm/firmware"
	"github.com/pollux-ha/pollux/vmm/legacy"
	"github.com/pollux-ha/pollux/vmm/netio"
	"github.com/pollux-ha/pollux/vmm/platform"
	"github.com/pollux-ha/pollux/vmm/smbios"
	"github.com/pollux-ha/pollux/vmm/tpm"
)

// Config describes a machine. The primary and the replica build theirs from the same Config.
type Config struct {
	MemoryBytes uint64
	CPUs        int

	// Kernel is an ELF image with a PVH entry note, or a bzImage. It is nil for a machine that
	// will be restored.
	Kernel  []byte
	Initrd  []byte
	Cmdline string

	// Firmware boots the machine from its own disks instead of a kernel.
	Firmware *FirmwareConfig
	// BootDisk is the index in Disks that Firmware tries first. If nil, that is the first disk, unless UEFI variables
	// override it.
	BootDisk *int
	// Screen adds a screen, a keyboard and a mouse. The guest can discover them only with Firmware.
	Screen bool

	// Identity is the machine's SMBIOS UUID, serial number and manufacturer.
	Identity smbios.Identity

	Disks []DiskConfig
	Nets  []NetConfig
	// FirstSlot is the first hot-plug PCI slot, after those of all devices that have no Slot; 0 disables hot plug. In
	// Disks and Nets, entries with a Slot come after those without.
	FirstSlot int
	// Drive is a drive for read-only media, placed after all disks; nil if the guest has none.
	Drive *DriveConfig

	// Generation is the VM generation ID that a booting guest sees. A restored one keeps its own.
	Generation legacy.GenerationID

	// ClockOffset is the offset of a booting guest's RTC from the host's UTC. A restored guest keeps its own.
	ClockOffset time.Duration
	// OnClockSet is called with the new offset from the host's UTC when the guest sets its RTC. The device lock is
	// held. May be nil.
	OnClockSet func(offset time.Duration)

	ConsoleIn io.Reader       // input for the guest's console; may be nil
	Output    platform.Output // receives all of the guest's output; nil drops it

	// OnPause is called in every pause requested by RequestPause, on the thread of the vCPU that stopped last, with the
	// device lock held. If it returns true, the guest continues at once. If it returns false, the guest is kept paused
	// until Resume or Stop. If OnPause is nil, the guest continues.
	OnPause func(*Pause) bool
	// OnPower is called in a new goroutine when the guest requests power-off or a reset, or crashes. The vCPUs stay
	// stopped from then on. May be nil.
	OnPower func(platform.PowerEvent)
	// OnCrashLoaded is called, at most once per boot, when the guest's kernel has crashed and handles the crash itself.
	// The device lock is held. May be nil.
	OnCrashLoaded func()
	// OnFault is called in a new goroutine when this host can no longer run the guest. The vCPUs stay stopped from then
	// on, and the guest's state is unchanged. If it is nil, such a fault counts as a guest crash.
	OnFault func(error)
	// OnMemoryFault is called in a new goroutine when a page of guest RAM can't be read. A vCPU that hit the page waits
	// until Heal or Stop, but still takes part in pauses. A device that hit it waits with the device lock held, until
	// Heal, GiveUpDamage or Stop. StillDamaged releases both if the page is readable again. If OnMemoryFault is nil,
	// such a fault counts as a guest crash.
	OnMemoryFault func(MemoryFault)
	// OnDiskError is called for each failed access to a disk's file, on one of the disk's goroutines. Returning true
	// withholds the error from the guest: the request stays in flight, and a machine that resumes from this state
	// reissues it. May be nil.
	OnDiskError func(DiskError) (hold bool)

	Log *zap.Logger // nil logs nothing

	// PinCPUs pins each vCPU thread to its own host CPU, if there are enough.
	PinCPUs bool

	// DirtyRings selects KVM's dirty rings, if available, whatever the guest's size. By default only guests with more
	// than 16 GiB or more than four vCPUs use them.
	DirtyRings bool

	// HugePages asks the host for 2 MiB pages while the guest runs without dirty logging. If there are none, the machine
	// uses small pages.
	HugePages bool
	// HotPages limits the frequently written pages that are not write-protected, and count as dirty in each capture; 0:
	// the default.
	HotPages int

	// CPU is the guest's CPU model, which lets it run on two hosts with different CPUs. New fails with ErrCPU if this
	// host can't run it. If nil, the guest gets all of this host's features.
	CPU *cpu.Model
}

// fixedDisks returns the number of disks that are not in a hot-plug slot.
func (c Config) fixedDisks() int {
	if i := slices.IndexFunc(c.Disks, func(d DiskConfig) bool { return d.Slot != 0 }); i >= 0 {
		return i
	}
	return len(c.Disks)
}

// BlockFile is the storage that backs a disk. It is used by several goroutines at once, but their ranges overlap only
// if both read. It may implement diskio.Zeroer to deallocate space, and diskio.Sparse to report holes.
type BlockFile interface {
	io.ReaderAt
	io.WriterAt
	Sync() error
	Size() int64 // in bytes
}

// DiskConfig is one disk of the guest.
type DiskConfig struct {
	File       BlockFile
	Slot       int  // for hot plug; 0: none
	NVMe, SATA bool // at most one; else it is a virtio disk
	ReadOnly   bool
	Serial     string // empty: pollux-<index>
	Queues     int    // request queues; 0: one for each vCPU, at most 4
	// LogicalBlock and PhysicalBlock are powers of two, in bytes; 0: 512 and 4,096.
	LogicalBlock, PhysicalBlock uint32
	// IDOffset is passed to diskio.Config.
	IDOffset int
}

// DriveConfig is the guest's drive: a virtio disk, or with SATA two CD drives on an AHCI controller.
type DriveConfig struct {
	SATA  bool
	Media [SATADrives]*Medium // initial media; nil: empty. Machine.SetMedium changes them
}

// FirmwareConfig is a machine's firmware.
type FirmwareConfig struct {
	// BIOS selects SeaBIOS (see firmware.ReadBIOS) instead of UEFI. It supports neither SecureBoot nor TPM.
	BIOS bool
	// File holds the flash memory, platform.FlashSize bytes: the variables and the code that the guest was booted with.
	// It is numbered as the disk after those of Config.Disks that have no Slot, and is replicated like them.
	File BlockFile
	// Image is the host's firmware. Boot takes the code from it on each cold boot, and the variables on the first. If
	// nil, Boot uses what File holds.
	Image *firmware.Image
	// SecureBoot makes Boot enroll Microsoft's keys, unless keys are already enrolled, and enable Secure Boot.
	SecureBoot bool
	// TPM is nil if the machine has none. Otherwise File has tpm.StateBytes extra bytes for it.
	TPM *TPMConfig
}

// TPMConfig is a machine's TPM.
type TPMConfig struct {
	Engine tpm.Engine
	// FollowFirmware makes Boot install new firmware code even though the TPM has measured the old code.
	FollowFirmware bool
	// OnFailure is called with the cause, on one of the TPM's goroutines, when the guest gets a TPM failure response.
	// May be nil.
	OnFailure func(error)
}

// NetConfig is one network interface of the guest.
type NetConfig struct {
	Tap   netio.Tap // from tap.Open; the NIC gets one queue pair per tap queue
	MAC   net.HardwareAddr
	Slot  int  // for hot plug; 0: none
	MTU   int  // advertised to the guest; 0: not advertised, which means 1,500
	USO   bool // UDP segmentation offload; the tap must have been opened for it
	E1000 bool // else it is a virtio NIC
	// SlotNumber is the ACPI slot number of a NIC without a Slot in a machine with Firmware; 0 if none.
	SlotNumber uint32
	// SwitchControl allows switch control frames, such as spanning tree's, to pass.
	SwitchControl bool
	// VLAN is the VLAN of which the NIC is an access port, or netio.UntaggedOnly. With 0, frames pass unchanged.
	VLAN uint16
}

// MemoryFault is a page of guest RAM that the hardware can't read any more.
type MemoryFault struct {
	Page int    // its page index
	GPA  uint64 // guest-physical address of the access, as precisely as it is known
	VCPU int    // the vCPU that hit it and waits for Heal; -1 if the VMM hit it
	// Optional is true if memory scrubbing found the fault, before anything has consumed the data.
	Optional bool
	Since    time.Time // when the page was found damaged
}

// Errors that callers can test for.
var (
	ErrStopped     = errors.New("the machine has stopped")
	ErrRunning     = errors.New("the machine is running")
	ErrMemoryFault = errors.New("guest memory can't be read")
	ErrCPU         = errors.New("another CPU model is needed, or another host")
	ErrState       = platform.ErrState
)
