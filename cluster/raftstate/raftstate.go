// Package raftstate is the replicated state machine that makes failover safe. For each guest it holds an Assignment,
// which records which process may run the guest, in what mode, and in which term.
//
// The state machine is pure: it takes a command and returns a Verdict, and uses no I/O, clock or goroutines. Raft
// orders the commands, so every voter and every host applies the same sequence and reaches the same state.
//
// A function that returns a string named refused, or "why" something is not allowed, returns "" on success. The reasons
// for rejected commands are replicated state.
package raftstate

import "fmt"

// Term is a guest's fencing token, not Raft's election term. It increases with every change of who may run the guest or
// in what mode, and never decreases. A guest that was created but never started has term 0.
type Term uint64

// Incarnation is a random number that a data-plane process picks at startup. A restarted process is a new incarnation,
// because it has lost the guest's memory. No process has incarnation 0.
type Incarnation uint64

// Epoch numbers the checkpoints of a guest, without gaps.
type Epoch uint64

// ProcessID identifies one data-plane process by its host and incarnation.
type ProcessID struct {
	Host        string      `json:"host"`
	Incarnation Incarnation `json:"incarnation"`
}

// IsZero reports whether p identifies no process.
func (p ProcessID) IsZero() bool { return p == ProcessID{} }

func (p ProcessID) String() string {
	if p.IsZero() {
		return "nobody"
	}
	return fmt.Sprintf("%s/%016x", p.Host, uint64(p.Incarnation))
}

// Mode is whether a guest is running, and whether it has a replica that may take over.
type Mode string

const (
	Stopped   Mode = "stopped"   // not running
	Solo      Mode = "solo"      // running without a replica; output is not held
	Protected Mode = "protected" // output is held until its epoch commits; the assigned replica may take over
)

// Assignment is the committed state of one guest. A host acts only on the newest assignment that it has applied from
// its own Raft log.
type Assignment struct {
	Guest string `json:"guest"`
	Term  Term   `json:"term"`
	Mode  Mode   `json:"mode"`
	// Primary is the process that runs the guest. In mode Stopped it is the process that ran it last.
	Primary ProcessID `json:"primary"`
	// Replica is the process that may take over. It is set only in mode Protected.
	Replica ProcessID `json:"replica"`
	// Mirrored is true if the replica holds only the disks, so that a failover restarts the guest. It is set only in
	// mode Protected.
	Mirrored bool `json:"mirrored,omitempty" level:"4"`
	// Restarted is the term of the last failover to a mirror.
	Restarted Term `json:"restarted,omitempty" level:"4"`
	// HandedOver is the term of the last planned failover to a mirror, for which the guest was shut down.
	HandedOver Term `json:"handed_over,omitempty" level:"5"`
	// ModeChanges counts the terms started by DropMemory and ProtectMemory.
	ModeChanges Term `json:"mode_changes,omitempty" level:"4"`
	// Base is the oldest epoch from which the replica may be promoted, in the epoch numbering of BaseTerm. Protect sets
	// it to the command's epoch, Switchover to the final epoch, and Promote to the epoch from which the new primary
	// continued. A Start that resumes a suspended guest sets BaseTerm to the term of the suspension.
	Base     Epoch `json:"base"`
	BaseTerm Term  `json:"base_term"`
	// CurrentDisk is the host with the current disk copy, and the term of the durable marker that proves it. After the
	// primary changes, it refers to the previous primary's copy until the new primary commits a Mark.
	CurrentDisk DiskCopy `json:"current_disk"`
	// Unproven lists the disk copies that may be newer than CurrentDisk, oldest first. They belong to primaries that
	// never committed a Mark. To start from an older copy, each later host must first report that it has no durable
	// marker.
	Unproven []Claim `json:"unproven,omitempty"`
	// PrimaryTerm is the term in which Primary became the primary. Any durable marker on its host with this term or a later
	// one was written by Primary.
	PrimaryTerm Term `json:"tenure"`
	// Gone lists Primary, Replica or both if the process is known to have exited. Its proposals that are still in
	// flight are rejected.
	Gone []ProcessID `json:"gone,omitempty"`
	// Created is the Raft index of the guest's Create. It distinguishes the guest from a later one of the same name.
	Created uint64 `json:"created"`
	// Former lists the guest's earlier names, oldest first.
	Former []FormerName `json:"former,omitempty" level:"6"`
	// Seed is the IdentitySeed if that may differ from the name.
	Seed string `json:"seed,omitempty" level:"6"`
	// Rewound is the term of the last start from a disk copy that was not known to be current, or 0 if there was none.
	// From that term on, the guest may be missing writes that it had acknowledged.
	Rewound Term `json:"rewound,omitempty"`
	// Restored records the last restore of the guest's disks. A restore also sets Rewound.
	Restored Restored `json:"restored,omitzero" level:"3"`
	// Suspended records which hosts have a suspended guest's saved memory, or why it was lost.
	Suspended Suspension `json:"suspended,omitzero"`
	// CleanStop tracks the second copy of a stopped guest's disks.
	CleanStop CleanStop `json:"clean_stop,omitzero" level:"4"`
	// CopyTerms counts the terms that BeginCopy has started since any other command started one.
	CopyTerms Term `json:"copy_terms,omitempty" level:"6"`
	// Halted is why the guest stopped without an operator's request. The next term clears it, as does a request to
	// start or stop.
	Halted Halt `json:"halted,omitempty" level:"4"`
	// Spec is the guest's configuration.
	Spec Spec `json:"spec"`
	// Waiting holds pending hardware changes, which are applied to Spec when the guest stops.
	Waiting Hardware `json:"waiting,omitzero"`
	// Plugging tracks the progress of the pending disk and NIC changes that can be hot-plugged.
	Plugging Plugging `json:"plugging,omitzero"`
	// Desired is whether the guest should be running.
	Desired Desired `json:"desired"`
	// Reboot is true if the guest is to shut down and start again. Desired stays DesiredRunning, so a failure during
	// the reboot counts as an outage.
	Reboot bool `json:"reboot,omitempty" level:"5"`
}

// DiskCopy identifies one host's copy of a guest's disks as of a term.
type DiskCopy struct {
	Host string `json:"host"`
	Term Term   `json:"term"`
}

// Claim is the disk copy of a primary that has not committed a Mark, so the cluster does not know whether the copy has
// a durable marker.
type Claim struct {
	ProcessID ProcessID `json:"party"`
	Term      Term      `json:"term"` // the term in which ProcessID became the primary
}

// Desired is the run state that the operator has requested.
type Desired string

const (
	DesiredStopped Desired = "stopped"
	DesiredRunning Desired = "running"
)

// Spec is a guest's configuration. It is replicated, so it refers to nothing host-specific, except for image files that
// the operator has put on both hosts.
type Spec struct {
	// Hosts lists the hosts that may hold a copy, in order of preference. The guest first starts on Hosts[0]. A guest
	// with only one host is unprotected.
	Hosts []string `json:"hosts"`
	// Exactly one of Kernel and Firmware is set.
	Kernel  string `json:"kernel,omitempty"` // path, or "builtin:ledger"
	Initrd  string `json:"initrd,omitempty"`
	Cmdline string `json:"cmdline,omitempty" see:"operator"` // may hold passwords, so only operators and administrators see it
	// UserFiles is true if Kernel or Initrd was chosen by an API user rather than by root on a host. Each host then
	// checks that users are allowed to use the file.
	UserFiles bool `json:"user_files,omitempty" level:"2"`
	// Firmware, if set, boots the guest from its own disk: FirmwareUEFI or FirmwareBIOS. The firmware's variables are
	// kept on a small, separate replicated disk (see AllDisks).
	Firmware    string     `json:"firmware,omitempty"`
	MemoryBytes uint64     `json:"memory_bytes"`
	CPUs        int        `json:"cpus"`
	Disks       []DiskSpec `json:"disks,omitempty"`
	Nets        []NetSpec  `json:"nets,omitempty"`
	// NextDiskID is the ID for the next disk to be added. It is 0 until the first Hardware.DropDisks; until then, each
	// disk's ID equals its number.
	NextDiskID DiskID `json:"next_disk_id,omitempty" level:"6"`
	// FirmwareShifted is DiskSpec.Shifted for the firmware's disk.
	FirmwareShifted []Term `json:"firmware_shifted,omitempty" level:"6"`
	// BootDisk is the number of the disk that the firmware tries first. If nil, that is disk 0, or the disk selected by
	// the UEFI variables.
	BootDisk *int `json:"boot_disk,omitempty" level:"5"`
	// OnPanic is the action after a guest kernel panic or a guest watchdog timeout. Empty means PanicRestart.
	OnPanic PanicPolicy `json:"on_panic,omitempty"`
	// OnPoweroff is what happens when the guest powers itself off. Empty is PoweroffStop.
	OnPoweroff PoweroffPolicy `json:"on_poweroff,omitempty" level:"4"`
	// DropReplicaMS is how long the guest waits for a replica that can't keep up, in milliseconds, before it
	// temporarily runs without one. 0 means that it waits indefinitely.
	DropReplicaMS uint32 `json:"drop_replica_ms,omitempty"`
	// MirrorAfterMS is the alternative to DropReplicaMS: after this time the guest temporarily falls back to a mirror.
	MirrorAfterMS uint32 `json:"mirror_after_ms,omitempty" level:"4"`
	// RestartDelayMS is how long a mirror waits for an unresponsive primary before it restarts the guest, in
	// milliseconds. 0 means DefaultRestartDelay.
	RestartDelayMS uint32 `json:"restart_delay_ms,omitempty" level:"5"`
	// Mode is the replication mode. Empty means Checkpoints.
	Mode OutputMode `json:"mode,omitempty" level:"3"`
	// StopMS is the time from pressing the guest's power button to a forced stop, in milliseconds. 0 means the timeout
	// in the host's configuration.
	StopMS uint32 `json:"stop_ms,omitempty" level:"2"`
	// StartAfter lists the guests that must be up before this one starts, if they are starting too. They shut down
	// after it.
	StartAfter []string `json:"start_after,omitempty" level:"2"`
	// CPU is the CPU model that the guest sees. It is chosen when the guest is created.
	CPU CPUSpec `json:"cpu,omitzero"`
	// Clock is the initial time base of the guest's RTC: ClockUTC (the default) or ClockLocal. ClockOffset is how far
	// the guest has moved its RTC from that base, in seconds, and carries over to the next cold start. The offset is
	// kept only if Clock is set.
	Clock       string `json:"clock,omitempty" level:"2"`
	ClockOffset int32  `json:"clock_offset,omitempty" level:"2"`
	// Identity holds the VM's SMBIOS strings.
	Identity Identity `json:"identity,omitzero" level:"2"`
	// Screen gives a guest with Firmware a screen, a keyboard and a mouse.
	Screen bool `json:"screen,omitempty" level:"3"`
	// CDROM is the guest's drive for installation media.
	CDROM CDROM `json:"cdrom,omitzero" level:"2"`
	// Trust holds the Secure Boot and TPM settings.
	Trust Trust `json:"trust,omitzero" level:"3"`
	// Test marks a guest into which faults may be injected without a confirmation.
	Test bool `json:"test,omitempty"`
}

// CPUSpec describes a guest's CPU model. This package stores it and checks only its size.
type CPUSpec struct {
	Policy string `json:"policy"`          // as requested: "pair", "host", "x86-64-v3"
	Model  string `json:"model,omitempty"` // the resolved vmm/cpu.Model as text, used for all starts and both copies
	// HyperV exposes the Hyper-V interface, which Windows is designed for, instead of KVM's own.
	HyperV bool `json:"hyperv,omitempty" level:"3"`
}

// FirmwareUEFI is UEFI firmware: OVMF as the distribution packages it.
const FirmwareUEFI = "uefi"

// Time bases for a guest's RTC: UTC, or the host's time zone.
const (
	ClockUTC   = "utc"
	ClockLocal = "localtime"
)

// PanicPolicy is the action to take after a guest has panicked.
type PanicPolicy string

const (
	PanicRestart PanicPolicy = "restart" // reboot it
	PanicStop    PanicPolicy = "stop"    // stop it, as if it had powered off
	PanicKeep    PanicPolicy = "keep"    // keep its vCPUs stopped and its memory intact, for a dump
)

// DiskSpec describes one disk. Its file, or a link to it, is guests/<guest>/disk<ID>.raw in the host's state directory.
type DiskSpec struct {
	// ID identifies the disk within its guest, and is never reused. 0 stands for the disk's number, so read it with
	// Spec.DiskID.
	ID        DiskID `json:"id,omitempty" level:"6"`
	SizeBytes uint64 `json:"size_bytes"`
	ReadOnly  bool   `json:"read_only,omitempty"`
	// Serial is the serial number that the guest reads, at most 20 printable ASCII characters. Empty means pollux-<N>.
	Serial string `json:"serial,omitempty"`
	Queues int    `json:"queues,omitempty"` // request queues; 0: one for each vCPU, at most 4
	// LogicalBlock is the logical sector size, which is the unit of partition tables. PhysicalBlock is the size of the
	// blocks that the disk writes at once. Both are in bytes; 0 means DefaultLogicalBlock and DefaultPhysicalBlock.
	LogicalBlock  uint32 `json:"logical_block,omitempty" level:"2"`
	PhysicalBlock uint32 `json:"physical_block,omitempty" level:"2"`
	// Bus is BusVirtio, BusNVMe or BusSATA.
	Bus Bus `json:"bus,omitempty" level:"3"`
	// Grown lists the disk's earlier sizes, in bytes. A copy with one of these sizes is intact; a copy with any other
	// size than these or SizeBytes was truncated.
	Grown []uint64 `json:"grown,omitempty" level:"3"`
	// Since is the guest's term when the disk was added, if the guest had been started before. Copies of this disk have
	// markers of later terms.
	Since Term `json:"since,omitempty" level:"3"`
	// Shifted holds the guest's term for each removal that lowered the disk's index in AllDisks by one. A host that was
	// down at the time needs it to read its journal and undo log, which refer to disks by index.
	Shifted []Term `json:"shifted,omitempty" level:"6"`
	// Storage names the directory for the disk in each host's configuration. Empty is DefaultStorage.
	Storage string `json:"storage,omitempty" level:"5"`
	Place
}

// NetSpec describes one NIC. The host creates a tap device for it and attaches that to the bridge.
type NetSpec struct {
	MAC    string `json:"mac"`
	Bridge string `json:"bridge"`           // name of the host's bridge; the host's config may map it to another
	Queues int    `json:"queues,omitempty"` // queue pairs; 0: one for each vCPU, at most 4
	// MTU is advertised to the guest and set on the tap device. The bridge on each host needs at least this MTU. 0
	// means 1,500, which is not advertised.
	MTU int `json:"mtu,omitempty"`
	// USO offers UDP segmentation offload to the guest. It requires Linux 6.2 on all of the guest's hosts.
	USO bool `json:"uso,omitempty"`
	// SwitchControl lets the guest send spanning tree, LACP and similar frames. By default they are dropped, because a
	// switch that receives them may disable the host's port.
	SwitchControl bool `json:"switch_control,omitempty" level:"2"`
	// Pulled is true if the NIC's virtual cable is disconnected.
	Pulled bool `json:"pulled,omitempty" level:"3"`
	// VLAN makes the NIC an access port of this VLAN. In a request it can also be Trunk: see SetVLAN.
	VLAN int `json:"vlan,omitempty" level:"4"`
	// Untagged limits a NIC without a VLAN to untagged frames. With neither it is a trunk, and frames pass unchanged.
	Untagged bool `json:"untagged,omitempty" level:"6"`
	// Model is the kind of NIC. Queues and USO have no effect on NICE1000.
	Model NICModel `json:"model,omitempty" level:"5"`
	// SlotNumber is the ACPI slot number, from which systemd derives an interface name such as ens192. 0 means none.
	SlotNumber int `json:"slot_number,omitempty" level:"5"`
	Place
}

// QueuePairs returns the NIC's number of queue pairs in a guest with the given number of vCPUs.
func (n NetSpec) QueuePairs(cpus int) int {
	if n.Model == NICE1000 {
		return 1
	}
	if n.Queues > 0 {
		return n.Queues
	}
	return max(1, min(cpus, defaultQueues))
}

// defaultQueues caps a device's queue count if none is configured. One I/O thread serves all queues.
const defaultQueues = 4

// Kind is the type of a command. The comments on the constants give the mode transition, if any, and the fields of
// Command that are used.
type Kind string

const (
	Create     Kind = "create"      // adds a guest, Stopped at term 0: Spec
	Delete     Kind = "delete"      // only if Stopped, or if desired stopped and all its processes are gone
	SetDesired Kind = "set-desired" // sets the desired run state: Desired
	SetCPU     Kind = "set-cpu"     // sets the CPU model, if Stopped and desired stopped: CPU
	SetSlow    Kind = "set-slow"    // sets the policy for a replica that can't keep up: DropReplicaMS
	SetPanic   Kind = "set-panic"   // sets the panic policy: OnPanic. Level 2
	SetStop    Kind = "set-stop"    // sets the shutdown timeout: StopMS. Level 2
	SetAfter   Kind = "set-after"   // sets the start dependencies: StartAfter. Level 2
	SetHosts   Kind = "set-hosts"   // sets the hosts, even while the guest runs: Hosts. Level 2
	SetSwitch  Kind = "set-switch"  // allows or blocks switch control frames: SwitchControl. Level 2
	SetClock   Kind = "set-clock"   // the guest has set its RTC: ClockOffset. By = the primary. Level 2
	SetCDROM   Kind = "set-cdrom"   // changes the CD-ROM medium: CDROM. Level 2
	SetMode    Kind = "set-mode"    // sets the replication mode: Mode. Level 3
	// RestoreDisks makes restored disks the current disks of a stopped guest: Restoration and Desired. Level 3.
	RestoreDisks Kind = "restore-disks"
	// SetHardware changes a guest's hardware: Hardware. Level 3.
	SetHardware Kind = "set-hardware"
	Plug        Kind = "plug"       // By = the primary or the replica, which is Ready for a Step. Level 3
	Start       Kind = "start"      // Stopped, or running with all processes gone -> Solo. By = the new primary
	Stop        Kind = "stop"       // Solo or Protected -> Stopped. By = the primary
	Protect     Kind = "protect"    // Solo -> Protected. By = the primary, Other = the replica, Epoch = k
	Promote     Kind = "promote"    // Protected -> Solo. By = the replica, Epoch = its newest acknowledged one
	GoSolo      Kind = "go-solo"    // Protected or Solo -> Solo. By = the primary
	Surrender   Kind = "surrender"  // Protected -> Solo on the replica. By = the primary, which is faulty
	Switchover  Kind = "switchover" // Protected -> Protected, roles swapped. By = the primary, Epoch = the last
	Cancel      Kind = "cancel"     // aborts an unanswered Switchover; mode and roles stay. By = the primary
	Mark        Kind = "mark"       // By = the primary: its marker for this term is durable, so its disk is current
	// Disclaim is a daemon's report that its process By has exited. NoMarker adds that the host has no durable marker
	// of the term.
	Disclaim       Kind = "disclaim"
	Confirm        Kind = "confirm"  // changes nothing; succeeds only if Term and By are still the primary's
	QuarantineHost Kind = "keep-out" // no guest: By.Host quarantines Other.Host: Out, Reason
	Readmit        Kind = "readmit"  // no guest: ends a quarantine. From the fencing host or an operator
	NoOp           Kind = "noop"     // changes nothing; makes followers learn the commit index
)

// Commands for suspend and resume, all of level 3. Stop and Start are involved too: see Suspension.
const (
	// Suspend changes nothing. It is committed before the operator's request goes to the primary, because the guest
	// can't continue once the primary has proposed its Stop. It proves that there is a quorum, and that all members
	// will understand that Stop.
	Suspend   Kind = "suspend"
	Saved     Kind = "saved"      // By = an exited process, reported by its daemon: its memory image is complete
	ImageLost Kind = "image-lost" // By.Host has no usable memory image: Reason
	Resume    Kind = "resume"     // the operator wants the suspended guest to run, on Other.Host if that is set
	Discard   Kind = "discard"    // the operator discards the saved memory
)

// The commands of level 4.
const (
	SetPoweroff Kind = "set-poweroff" // what happens when the guest powers itself off: OnPoweroff
	DiskSynced  Kind = "disk-synced"  // By = the replica of a CleanStop, via its host: its disks have the stop's marker
	DiskChanged Kind = "disk-changed" // the disks of By.Host were modified after a CleanStop; with NoMarker they are lost

	DropMemory    Kind = "drop-memory"    // sets Mirrored. By = the primary
	ProtectMemory Kind = "protect-memory" // clears it. By = the primary, Epoch = an acknowledged one with complete memory
)

// SetRestartDelay sets how long a mirror waits for a silent primary: RestartDelayMS. It needs level 5.
const SetRestartDelay Kind = "set-restart-delay"

// Level returns the cluster level required to propose a command of this kind (see consensus.Level).
func (k Kind) Level() int {
	switch k {
	case SetClock:
		return 2
	case Plug, RestoreDisks, Suspend, Saved, ImageLost, Resume, Discard:
		return 3
	case DiskSynced, DiskChanged, DropMemory, ProtectMemory:
		return 4
	case BeginCopy:
		return SecondCopyLevel
	case Rename:
		return RenameLevel
	}
	return max(1, settings[k].level)
}

// Command is one Raft log entry.
type Command struct {
	Kind  Kind   `json:"kind"`
	Guest string `json:"guest,omitempty"`
	// ID lets the proposer recognize its proposal, which it may have sent more than once.
	ID string `json:"id"`
	// Term is the guest's term as the proposer knows it. The command is rejected if the assignment has a different
	// term. Fencing consists of this check alone.
	Term  Term      `json:"term,omitempty"`
	By    ProcessID `json:"by,omitzero"`
	Other ProcessID `json:"other,omitzero"`
	Epoch Epoch     `json:"epoch,omitempty"`
	// EpochTerm is the term whose epoch numbering Epoch uses. 0 means the numbering of the assignment's Base if that
	// continues, and otherwise the numbering of Term.
	EpochTerm Term `json:"epoch_term,omitempty"`

	Spec    *Spec   `json:"spec,omitempty"`
	Desired Desired `json:"desired,omitempty"`
	// Reboot, with SetDesired and DesiredRunning, shuts the guest down first.
	Reboot bool `json:"reboot,omitempty" level:"5"`
	// CPU, with SetCPU, is the CPU model from the guest's next start on.
	CPU *CPUSpec `json:"cpu,omitempty"`
	// DropReplicaMS, with SetSlow, is the new Spec.DropReplicaMS.
	DropReplicaMS uint32 `json:"drop_replica_ms,omitempty"`
	// MirrorAfterMS, with SetSlow, is the new Spec.MirrorAfterMS.
	MirrorAfterMS uint32 `json:"mirror_after_ms,omitempty" level:"4"`
	// RestartDelayMS, with SetRestartDelay, is the new Spec.RestartDelayMS.
	RestartDelayMS uint32 `json:"restart_delay_ms,omitempty" level:"5"`
	// WithoutMirror, with Start, is true if the mirror has had enough time to take over. See CanStartWithoutMirror.
	WithoutMirror bool `json:"without_mirror,omitempty" level:"5"`
	// Mirror, with Start, is a new process on the host with equal disks. The guest then starts mirrored.
	Mirror ProcessID `json:"mirror,omitzero" level:"6"`
	// SuspendEpoch is FinalEpoch for a Stop with Suspend.
	SuspendEpoch Epoch `json:"suspend_epoch,omitempty" level:"6"`
	// Planned, with Surrender, is true if the guest was shut down to restart on its mirror. Its host has not failed.
	Planned bool `json:"planned,omitempty" level:"5"`
	// Cause classifies Reason.
	Cause Cause `json:"cause,omitempty" level:"6"`
	// Evacuation, with Switchover or a Planned Surrender, is true if a fault on the primary's host caused the move.
	Evacuation bool `json:"evacuation,omitempty" level:"6"`
	// Mirrored, with Protect, is true if the replica holds only the disks.
	Mirrored bool `json:"mirrored,omitempty" level:"4"`
	// Mode, with SetMode, is the new Spec.Mode.
	Mode OutputMode `json:"mode,omitempty" level:"3"`
	// OnPanic, with SetPanic, is the new Spec.OnPanic.
	OnPanic PanicPolicy `json:"on_panic,omitempty" level:"2"`
	// OnPoweroff, with SetPoweroff, is the new Spec.OnPoweroff.
	OnPoweroff PoweroffPolicy `json:"on_poweroff,omitempty" level:"4"`
	// Halt, with Stop, is set if the primary's host knows of no request to stop the guest.
	Halt Halt `json:"halt,omitempty" level:"4"`
	// FinalEpoch, with Stop, is the acknowledged epoch after which the guest did not run, or 0 if there is none.
	FinalEpoch Epoch `json:"final_epoch,omitempty" level:"4"`
	// StopMS, with SetStop, and StartAfter, with SetAfter, are the new values for the Spec.
	StopMS     uint32   `json:"stop_ms,omitempty" level:"2"`
	StartAfter []string `json:"start_after,omitempty" level:"2"`
	// Hosts, with SetHosts, is the new Spec.Hosts.
	Hosts []string `json:"hosts,omitempty" level:"2"`
	// SwitchControl, with SetSwitch, is the new value for all of the guest's NICs.
	SwitchControl bool `json:"switch_control,omitempty" level:"2"`
	// ClockOffset, with SetClock, is the new Spec.ClockOffset.
	ClockOffset int32 `json:"clock_offset,omitempty" level:"2"`
	// CDROM, with SetCDROM, holds the new medium for Drive, and the bus if that changes.
	CDROM CDROM `json:"cdrom,omitzero" level:"2"`
	Drive int   `json:"drive,omitempty" level:"3"`
	// Restoration, with RestoreDisks or Create, describes the restored disks.
	Restoration *Restoration `json:"restoration,omitempty" level:"3"`
	// Renaming is for Rename.
	Renaming *Renaming `json:"renaming,omitempty" level:"6"`
	// Hardware, with SetHardware, is the change to make.
	Hardware Hardware `json:"hardware,omitzero" level:"3"`
	// Revision, with a setting, is the Assignment.Revision that the change is based on. Empty skips the check.
	Revision string `json:"revision,omitempty" level:"5"`
	// Disk and Storage, with SetStorage, are a disk's number and its new storage.
	Disk    int    `json:"disk,omitempty" level:"5"`
	Storage string `json:"storage,omitempty" level:"5"`
	// Ready, with Plug, identifies the Step.
	Ready    Ready `json:"ready,omitzero" level:"3"`
	NoMarker bool  `json:"no_marker,omitempty"`
	// Suspend, with Stop, makes the guest's processes save its memory. Resume, with Start, is true if the process has
	// loaded its host's memory image.
	Suspend bool `json:"suspend,omitempty" level:"3"`
	Resume  bool `json:"resume,omitempty" level:"3"`
	// Out, with QuarantineHost and Readmit, is the kind of quarantine.
	Out QuarantineKind `json:"out,omitempty"`
	// MarkerTerm, with Start, is the term of the durable marker on the starting host's disk.
	MarkerTerm Term `json:"marker_term,omitempty"`
	// AcceptLoss, with Start, is the operator's explicit consent to start from a disk that is not known to be current.
	// It is the operator's own description of the loss, and goes into the event log.
	AcceptLoss string `json:"accept_loss,omitempty"`
	Operator   string `json:"operator,omitempty"`
	Reason     string `json:"reason,omitempty"`
}

// Verdict is the result of a command that Raft has committed and the state machine has processed. An unknown outcome is
// not a Verdict: the proposer then holds its output and retries.
type Verdict struct {
	Applied bool   `json:"applied"`
	Reason  string `json:"reason,omitempty"` // human-readable reason for a rejection
	// Assignment is the guest's assignment after the command. A rejection concerns only the command, and implies
	// nothing about roles: the proposer must read the assignment and act on that.
	Assignment Assignment `json:"assignment"`
	Index      uint64     `json:"index"` // Raft log index
}
