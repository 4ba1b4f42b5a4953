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

// Config says what machine to build. Both hosts of a pair build theirs from the same one.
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
	// BootDisk is the one of Disks that Firmware tries first; nil: the first, unless UEFI variables say otherwise.
	BootDisk *int
	// Screen gives the machine a screen, a keyboard and a mouse. Without Firmware nobody finds them.
	Screen bool

	// Identity is what the machine says of itself: its UUID, serial number and manufacturer.
	Identity smbios.Identity

	Disks []DiskConfig
	Nets  []NetConfig
	// FirstSlot is the first PCI slot for hot plug, behind those of all devices that have no Slot; 0: there is none. Disks and Nets with
	// a Slot come behind those without.
	FirstSlot int
	// Drive is a drive for read-only media, behind all disks; nil: the guest has none.
	Drive *DriveConfig

	// Generation is the VM generation ID that a booting guest sees. A restored one keeps its own.
	Generation legacy.GenerationID

	// ClockOffset is what the hardware clock of a booting guest shows beyond the host's UTC. A restored one keeps its own.
	ClockOffset time.Duration
	// OnClockSet is told, with the device lock held, what the clock shows beyond the host's UTC since the guest has set it. May be nil.
	OnClockSet func(offset time.Duration)

	ConsoleIn io.Reader       // what is typed on the guest's console; may be nil
	Output    platform.Output // where all that leaves the guest goes; nil drops it

	// OnPause runs in every pause that RequestPause asked for, on the thread of the vCPU that
	// stopped last, with the device lock held. True lets the guest go on at once, false makes it
	// stay until Resume or Stop. Nil lets it go on.
	OnPause func(*Pause) bool
	// OnPower is told, on a goroutine of its own, that the guest asked for power-off or a reset,
	// or died. The vCPUs stay stopped from then on. May be nil.
	OnPower func(platform.PowerEvent)
	// OnCrashLoaded is told, once for each boot, that the guest's kernel has crashed and handles that itself.
	// The device lock is held. May be nil.
	OnCrashLoaded func()
	// OnFault is told, on a goroutine of its own, that this host can't run the guest any more. The vCPUs stay
	// stopped from then on, and the guest's state is as it was. Nil: such a fault is a crash of the guest.
	OnFault func(error)
	// OnMemoryFault is told, on a goroutine of its own, of a page of guest RAM that can't be read.
	// The vCPU that met it waits, still taking part in pauses, until Heal or Stop; a device that met it
	// waits with the device lock held, until Heal, GiveUpDamage or Stop. StillDamaged lets both go on where the page
	// can be read again. Nil: such a fault is a crash of the guest.
	OnMemoryFault func(MemoryFault)
	// OnDiskError is told of each access to a disk's file that failed, on a goroutine of the disk's. True
	// keeps it from the guest: the request stays in flight, and whoever goes on from this machine's state
	// issues it again. May be nil.
	OnDiskError func(DiskError) (hold bool)

	Log *zap.Logger // nil logs nothing

	// PinCPUs ties each vCPU's thread to a host CPU of its own, where there are enough.
	PinCPUs bool

	// DirtyRings has KVM record written pages as it does for guests of more than 16 GiB, where it can.
	DirtyRings bool

	// HugePages asks the host for memory in pages of 2 MiB. Where there is none the machine does without.
	HugePages bool
	// HotPages limits the frequently written pages that are not write-protected, and count as dirty in each capture; 0: the default.
	HotPages int

	// CPU is the processor that the guest sees, so that it can run on both hosts of an unequal pair. A
	// host that can't run it fails New with ErrCPU. Nil shows the guest all that this host has.
	CPU *cpu.Model
}

// fixedDisks is how many disks have no slot for hot plug.
func (c Config) fixedDisks() int {
	if i := slices.IndexFunc(c.Disks, func(d DiskConfig) bool { return d.Slot != 0 }); i >= 0 {
		return i
	}
	return len(c.Disks)
}

// BlockFile is what a disk is kept in. Several goroutines use it at a time, but never for ranges that
// overlap unless both read. One that is a diskio.Zeroer can give space back, one that is diskio.Sparse
// knows its holes.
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
	// IDOffset is that of diskio.Config.
	IDOffset int
}

// DriveConfig is the guest's drive: a virtio disk, or with SATA two CD drives on an AHCI controller.
type DriveConfig struct {
	SATA  bool
	Media [SATADrives]*Medium // that are in them at first; nil: none. Machine.SetMedium changes them
}

// FirmwareConfig is a machine's firmware.
type FirmwareConfig struct {
	// BIOS says that it is SeaBIOS, of firmware.ReadBIOS, and not UEFI. It has neither SecureBoot nor TPM.
	BIOS bool
	// File holds the flash memory, platform.FlashSize bytes: the variables and the code that the guest was
	// booted with. It is the disk after those of Config.Disks that have no Slot, and mirrored as they are.
	File BlockFile
	// Image is the firmware as the host has it, for Boot: new code for each cold boot, variables for the
	// first. Nil boots what File holds.
	Image *firmware.Image
	// SecureBoot has Boot enrol Microsoft's keys, unless there are keys, and switch Secure Boot on.
	SecureBoot bool
	// TPM is nil for a machine without one. File has tpm.StateBytes more for it.
	TPM *TPMConfig
}

// TPMConfig is a machine's TPM.
type TPMConfig struct {
	Engine tpm.Engine
	// FollowFirmware has Boot take new firmware code although the TPM has measured the old one.
	FollowFirmware bool
	// OnFailure is told, on a goroutine of the TPM's, why the guest is answered that its TPM has failed. May be nil.
	OnFailure func(error)
}

// NetConfig is one network interface of the guest.
type NetConfig struct {
	Tap   netio.Tap // tap.Open makes one; the NIC has as many queue pairs as it has queues
	MAC   net.HardwareAddr
	Slot  int  // for hot plug; 0: none
	MTU   int  // what the guest is told; 0: nothing, which means 1,500
	USO   bool // segmentation offload for UDP, for which the tap has been opened
	E1000 bool // else it is a virtio NIC
	// SlotNumber is what ACPI calls the slot of a NIC without a Slot in a machine with Firmware; 0: nothing.
	SlotNumber uint32
	// SwitchControl lets frames pass that switches act upon, spanning tree's for example.
	SwitchControl bool
	VLAN          uint16 // of which the NIC is an access port, or netio.UntaggedOnly; 0: frames pass unchanged
}

// MemoryFault is a page of guest RAM that the hardware can't read any more.
type MemoryFault struct {
	Page int    // its page index
	GPA  uint64 // guest-physical address of the access, as precisely as it is known
	VCPU int    // the vCPU that met it and waits for Heal; -1: the VMM itself met it
	// Optional faults were found by the kernel's scrubbing: nobody has used the data yet.
	Optional bool
	Since    time.Time // when the page was found damaged
}

// Errors that callers tell apart.
var (
	ErrStopped     = errors.New("the machine has stopped")
	ErrRunning     = errors.New("the machine is running")
	ErrMemoryFault = errors.New("guest memory can't be read")
	ErrCPU         = errors.New("another CPU model is needed, or another host")
	ErrState       = platform.ErrState
)
