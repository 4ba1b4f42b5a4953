// Package raftstate is the replicated state on which the safety of every takeover rests: for each guest
// an assignment that says who may run it and in what mode, under a term. It is a pure state machine:
// commands in, the new state and a verdict out. No I/O, no clock, no goroutines. Raft orders the
// commands; every voter and every host applies the same ones in the same order.
package raftstate

import "fmt"

// Term is the fencing token of a guest. It rises with every change of who may run the guest, and in
// what mode, and never falls. 0 is the term of a guest that has been created and never started.
type Term uint64

// Incarnation is the random number that a data-plane process gives itself at its start. A process
// that died and came back is another one: it has lost the guest's memory. 0 is nobody's.
type Incarnation uint64

// Epoch numbers the checkpoints of a guest, without gaps.
type Epoch uint64

// Party is one data-plane process on one host.
type Party struct {
	Host        string      `json:"host"`
	Incarnation Incarnation `json:"incarnation"`
}

// IsZero reports that there is no such party.
func (p Party) IsZero() bool { return p == Party{} }

func (p Party) String() string {
	if p.IsZero() {
		return "nobody"
	}
	return fmt.Sprintf("%s/%016x", p.Host, uint64(p.Incarnation))
}

// Mode says whether a guest runs, and whether somebody else is entitled to take it over.
type Mode string

const (
	Stopped   Mode = "stopped"   // nobody runs it
	Solo      Mode = "solo"      // the primary runs it, output does not wait, nobody may take over
	Protected Mode = "protected" // output waits for commit, the named replica may take over
)

// Assignment is the committed state of one guest. Everything that a host does with a guest follows
// from the newest assignment that its own Raft log has applied.
type Assignment struct {
	Guest string `json:"guest"`
	Term  Term   `json:"term"`
	Mode  Mode   `json:"mode"`
	// Primary runs the guest. While Stopped it is the party that ran it last.
	Primary Party `json:"primary"`
	// Replica may take over. Set in mode Protected only.
	Replica Party `json:"replica"`
	// Mirrored says that the replica holds only the disks, so that a failover restarts the guest. Set in mode Protected only.
	Mirrored bool `json:"mirrored,omitempty" level:"4"`
	// Restarted is the term of the last such failover.
	Restarted Term `json:"restarted,omitempty" level:"4"`
	// HandedOver is the term of the last planned one, for which the guest was shut down.
	HandedOver Term `json:"handed_over,omitempty" level:"5"`
	// ModeChanges counts the terms that DropMemory and ProtectMemory have begun.
	ModeChanges Term `json:"mode_changes,omitempty" level:"4"`
	// Base is the oldest epoch from which the replica may promote, in the numbering of BaseTerm. Protect sets it to the
	// epoch that it names, Switchover to the final epoch, and Promote to the epoch from which the new primary went on.
	// A Start that resumes sets BaseTerm to the term of the suspension.
	Base     Epoch `json:"base"`
	BaseTerm Term  `json:"base_term"`
	// CurrentDisk names the host whose disk copy is current, and the term whose durable marker proves
	// it. After a change of primary it is still the previous primary's, until Mark.
	CurrentDisk DiskCopy `json:"current_disk"`
	// Unproven are disk copies that may be newer than CurrentDisk, oldest first: those of primaries
	// that have committed no Mark in their tenure. A start from an older copy needs the word of each
	// later host that it has no durable marker.
	Unproven []Claim `json:"unproven,omitempty"`
	// Tenure is the term in which Primary became the primary. A durable marker of that term or of a
	// later one on its host was written by it.
	Tenure Term `json:"tenure"`
	// Gone lists Primary, Replica or both if their processes are known to have ended. Nothing that they may still have
	// proposed is applied.
	Gone []Party `json:"gone,omitempty"`
	// Created is the Raft index of the guest's Create. It distinguishes the guest from a later one of the same name.
	Created uint64 `json:"created"`
	// Rewound is the term of the last start from a disk copy that was not known to be current: from there on the guest
	// may lack writes that it had acknowledged before. 0: there was no such start.
	Rewound Term `json:"rewound,omitempty"`
	// Restored is the last restore of its disks, which has set Rewound, too.
	Restored Restored `json:"restored,omitzero" level:"3"`
	// Suspended says where the memory of a stopped guest is kept, or why it is not.
	Suspended Suspension `json:"suspended,omitzero"`
	// CleanStop tracks the replica's disks after a protected guest has shut down.
	CleanStop CleanStop `json:"clean_stop,omitzero" level:"4"`
	// Halted is why the guest stopped without an order. The next term, or an order to start or stop, clears it.
	Halted Halt `json:"halted,omitempty" level:"4"`
	// Spec is what the operator asked for.
	Spec Spec `json:"spec"`
	// Waiting is what the Spec gets when the guest has stopped.
	Waiting Hardware `json:"waiting,omitzero"`
	// Plugging is how far those of its disks and network cards are that need no stop.
	Plugging Plugging `json:"plugging,omitzero"`
	// Desired says whether the guest is meant to run.
	Desired Desired `json:"desired"`
	// Reboot says that the guest is to shut down and start again. Desired stays DesiredRunning, so a failure meanwhile is an outage.
	Reboot bool `json:"reboot,omitempty" level:"5"`
}

// DiskCopy names a host's copies of a guest's disks as of a term.
type DiskCopy struct {
	Host string `json:"host"`
	Term Term   `json:"term"`
}

// Claim is the disk copy of a primary that has committed no Mark: Raft does not know whether it has a durable marker.
type Claim struct {
	Party Party `json:"party"`
	Term  Term  `json:"term"` // in which the party became the primary
}

// Desired is the operator's will.
type Desired string

const (
	DesiredStopped Desired = "stopped"
	DesiredRunning Desired = "running"
)

// Spec describes a guest. It is replicated, so it names nothing that exists on one host only, save
// images that the operator has put on both.
type Spec struct {
	// Hosts are the hosts that may hold a copy, in order of preference; a guest's first start
	// happens on the first. One host alone means a guest without protection.
	Hosts []string `json:"hosts"`
	// Exactly one of Kernel and Firmware is set.
	Kernel  string `json:"kernel,omitempty"` // path, or "builtin:ledger"
	Initrd  string `json:"initrd,omitempty"`
	Cmdline string `json:"cmdline,omitempty" see:"operator"` // it may hold passwords: the API shows it to operators and administrators
	// UserFiles says that a user of the API has named Kernel or Initrd, not root on one of the hosts. Each host then
	// checks whether users may have that file.
	UserFiles bool `json:"user_files,omitempty" level:"2"`
	// Firmware boots the guest from its own disk: FirmwareUEFI or FirmwareBIOS. Its variables are a small mirrored disk of
	// their own (AllDisks).
	Firmware    string     `json:"firmware,omitempty"`
	MemoryBytes uint64     `json:"memory_bytes"`
	CPUs        int        `json:"cpus"`
	Disks       []DiskSpec `json:"disks,omitempty"`
	Nets        []NetSpec  `json:"nets,omitempty"`
	// NextDiskID is the ID of the next disk that is added. It is 0 until the first Hardware.DropDisks: every disk's ID is then its number.
	NextDiskID DiskID `json:"next_disk_id,omitempty" level:"6"`
	// FirmwareShifted is DiskSpec.Shifted for the firmware's disk.
	FirmwareShifted []Term `json:"firmware_shifted,omitempty" level:"6"`
	// BootDisk is the number of the disk that the firmware tries first. nil: disk 0, or what the UEFI variables say.
	BootDisk *int `json:"boot_disk,omitempty" level:"5"`
	// OnPanic says what becomes of a guest whose kernel has panicked or that its watchdog gave up. Empty is PanicRestart.
	OnPanic PanicPolicy `json:"on_panic,omitempty"`
	// OnPoweroff is what happens when the guest powers itself off. Empty is PoweroffStop.
	OnPoweroff PoweroffPolicy `json:"on_poweroff,omitempty" level:"4"`
	// DropReplicaMS is how long the guest waits for a replica that can't keep up, in milliseconds. Then it runs without
	// one for a while. 0: it always waits.
	DropReplicaMS uint32 `json:"drop_replica_ms,omitempty"`
	// MirrorAfterMS is the alternative to DropReplicaMS: after that time the guest falls back to a mirror for a while.
	MirrorAfterMS uint32 `json:"mirror_after_ms,omitempty" level:"4"`
	// RestartDelayMS is how long a mirror waits for a silent primary before it restarts the guest, in milliseconds. 0: DefaultRestartDelay.
	RestartDelayMS uint32 `json:"restart_delay_ms,omitempty" level:"5"`
	// Mode is how it is replicated. Empty is Checkpoints.
	Mode OutputMode `json:"mode,omitempty" level:"3"`
	// StopMS is how long the guest may take from its power button until it is stopped by force, in milliseconds. 0: as long as its
	// host's configuration says.
	StopMS uint32 `json:"stop_ms,omitempty" level:"2"`
	// StartAfter names the guests that are to be up before this one starts, where both are to start, and to be off after it.
	StartAfter []string `json:"start_after,omitempty" level:"2"`
	// CPU is the processor that the guest sees. It is chosen when the guest is created.
	CPU CPUSpec `json:"cpu,omitzero"`
	// Clock is what the hardware clock of a guest that is new shows: ClockUTC, as without it, or ClockLocal. ClockOffset is what the guest has
	// added to that by setting it, in seconds: the next cold start goes on from there. It is kept where Clock is set.
	Clock       string `json:"clock,omitempty" level:"2"`
	ClockOffset int32  `json:"clock_offset,omitempty" level:"2"`
	// Identity is what the machine says of itself.
	Identity Identity `json:"identity,omitzero" level:"2"`
	// Screen gives a guest with Firmware a screen, a keyboard and a mouse.
	Screen bool `json:"screen,omitempty" level:"3"`
	// CDROM is the guest's drive for installation media.
	CDROM CDROM `json:"cdrom,omitzero" level:"2"`
	// Trust is the guest's Secure Boot and TPM.
	Trust Trust `json:"trust,omitzero" level:"3"`
	// Test marks a guest into which faults may be injected without a confirmation.
	Test bool `json:"test,omitempty"`
}

// CPUSpec is a guest's processor. This package stores it and checks only its size.
type CPUSpec struct {
	Policy string `json:"policy"`          // what the operator asked for: "pair", "host", "x86-64-v3"
	Model  string `json:"model,omitempty"` // the model that was chosen, for all starts and both copies: the text of a vmm/cpu.Model
	// HyperV asks for Hyper-V's interface, which Windows is made for, in the place of KVM's own.
	HyperV bool `json:"hyperv,omitempty" level:"3"`
}

// FirmwareUEFI is UEFI firmware: OVMF as the distribution packages it.
const FirmwareUEFI = "uefi"

// What a guest's hardware clock shows: universal time, or that of the host's time zone.
const (
	ClockUTC   = "utc"
	ClockLocal = "localtime"
)

// PanicPolicy is what becomes of a guest that has panicked.
type PanicPolicy string

const (
	PanicRestart PanicPolicy = "restart" // it boots again
	PanicStop    PanicPolicy = "stop"    // it is stopped, as by power-off
	PanicKeep    PanicPolicy = "keep"    // its vCPUs stay stopped and its memory stays, for a dump
)

// DiskSpec is one disk. Its file, or a link to it, lies in the host's state directory: guests/<guest>/disk<ID>.raw.
type DiskSpec struct {
	// ID identifies the disk within its guest, and is never reused. 0 stands for the disk's number, so read it with Spec.DiskID.
	ID        DiskID `json:"id,omitempty" level:"6"`
	SizeBytes uint64 `json:"size_bytes"`
	ReadOnly  bool   `json:"read_only,omitempty"`
	// Serial is the serial number that the guest reads, at most 20 printable ASCII characters; empty: pollux-<N>.
	Serial string `json:"serial,omitempty"`
	Queues int    `json:"queues,omitempty"` // request queues; 0: one for each vCPU, at most 4
	// LogicalBlock is the size of a sector, by which partition tables count, and PhysicalBlock that of the blocks that the disk writes at once, in bytes.
	// 0 stands for DefaultLogicalBlock and DefaultPhysicalBlock.
	LogicalBlock  uint32 `json:"logical_block,omitempty" level:"2"`
	PhysicalBlock uint32 `json:"physical_block,omitempty" level:"2"`
	// Bus is BusVirtio, BusNVMe or BusSATA.
	Bus Bus `json:"bus,omitempty" level:"3"`
	// Grown are the sizes that the disk had before it was made larger, in bytes. A copy of such a size is whole; one of any other was cut off.
	Grown []uint64 `json:"grown,omitempty" level:"3"`
	// Since is the guest's term when it got the disk, where it had been started before. Copies of this disk have markers of later terms.
	Since Term `json:"since,omitempty" level:"3"`
	// Shifted has the guest's term for each time that a removal lowered the disk's index in AllDisks by one. A host that was down then
	// needs it to read its journal and undo log, which name disks by index.
	Shifted []Term `json:"shifted,omitempty" level:"6"`
	// Storage names the directory for the disk in each host's configuration. Empty is DefaultStorage.
	Storage string `json:"storage,omitempty" level:"5"`
	Place
}

// NetSpec is one network card. The host makes a tap for it and puts it on the bridge.
type NetSpec struct {
	MAC    string `json:"mac"`
	Bridge string `json:"bridge"`           // name of the host's bridge; the host's config may map it to another
	Queues int    `json:"queues,omitempty"` // queue pairs; 0: one for each vCPU, at most 4
	// MTU is announced to the guest and set on its tap. Each host's bridge needs at least as much. 0: it is 1,500, and
	// not announced.
	MTU int `json:"mtu,omitempty"`
	// USO offers segmentation of UDP to the guest. Every host of the guest needs Linux 6.2 for it.
	USO bool `json:"uso,omitempty"`
	// SwitchControl lets frames of spanning tree, LACP and similar protocols leave the guest. Without it they are
	// dropped, because a switch that gets them may disable the host's port.
	SwitchControl bool `json:"switch_control,omitempty" level:"2"`
	// Pulled says that the card has no cable.
	Pulled bool `json:"pulled,omitempty" level:"3"`
	// VLAN makes the card an access port of that VLAN. In a request it can also be Trunk: see SetVLAN.
	VLAN int `json:"vlan,omitempty" level:"4"`
	// Untagged limits a NIC without a VLAN to untagged frames. With neither it is a trunk, and frames pass unchanged.
	Untagged bool `json:"untagged,omitempty" level:"6"`
	// Model is the kind of NIC. Queues and USO have no effect on NICE1000.
	Model NICModel `json:"model,omitempty" level:"5"`
	// SlotNumber is what ACPI calls the NIC's slot, so that systemd names it ens192, say. 0: nothing.
	SlotNumber int `json:"slot_number,omitempty" level:"5"`
	Place
}

// QueuePairs is how many queue pairs the card has in a guest with so many vCPUs.
func (n NetSpec) QueuePairs(cpus int) int {
	if n.Model == NICE1000 {
		return 1
	}
	if n.Queues > 0 {
		return n.Queues
	}
	return max(1, min(cpus, defaultQueues))
}

// defaultQueues limits the queues of a device for which the operator gave no number. One I/O thread serves them all.
const defaultQueues = 4

// Kind names a command.
type Kind string

const (
	Create     Kind = "create"      // a new guest: Spec. Term 0, Stopped.
	Delete     Kind = "delete"      // only while Stopped, or if it is meant to be and nobody is left who could stop it
	SetDesired Kind = "set-desired" // the operator's will: Desired
	SetCPU     Kind = "set-cpu"     // another processor for a guest that is stopped and meant to be: CPU
	SetSlow    Kind = "set-slow"    // what becomes of the guest when its replica can't keep up: DropReplicaMS
	SetPanic   Kind = "set-panic"   // what becomes of the guest when it has died: OnPanic. Of level 2
	SetStop    Kind = "set-stop"    // how long it may take to shut down: StopMS. Of level 2
	SetAfter   Kind = "set-after"   // which guests it starts after: StartAfter. Of level 2
	SetHosts   Kind = "set-hosts"   // other hosts for the guest's copies, also while it runs: Hosts. Of level 2
	SetSwitch  Kind = "set-switch"  // whether its network cards let frames for switches pass: SwitchControl. Of level 2
	SetClock   Kind = "set-clock"   // the guest has set its hardware clock: ClockOffset. By = the primary. Of level 2
	SetCDROM   Kind = "set-cdrom"   // what is in the guest's drive: CDROM. Of level 2
	SetMode    Kind = "set-mode"    // how its answers may leave: Mode. Of level 3
	// RestoreDisks makes other disks the current ones of a guest that is stopped: Restoration, and Desired. Of level 3.
	RestoreDisks Kind = "restore-disks"
	// SetHardware gives a guest other Hardware. Of level 3.
	SetHardware Kind = "set-hardware"
	Plug        Kind = "plug"       // By = the primary or the replica: it is Ready for a Step. Of level 3
	Start       Kind = "start"      // Stopped, or Solo/Protected whose processes are all known dead -> Solo. By = the new primary
	Stop        Kind = "stop"       // Solo or Protected -> Stopped. By = the primary
	Protect     Kind = "protect"    // Solo -> Protected. By = the primary, Other = the replica, Epoch = k
	Promote     Kind = "promote"    // Protected -> Solo. By = the replica, Epoch = the newest that it acknowledged
	GoSolo      Kind = "go-solo"    // Protected or Solo -> Solo. By = the primary
	Surrender   Kind = "surrender"  // Protected -> Solo under the replica. By = the primary that found itself faulty
	Switchover  Kind = "switchover" // Protected -> Protected, roles exchanged. By = the primary, Epoch = the final one
	Cancel      Kind = "cancel"     // Protected -> Protected, same roles: ends a switchover that got no answer. By = the primary
	Mark        Kind = "mark"       // By = the primary: its marker of this term is durable, its disk is the current one
	Disclaim    Kind = "disclaim"   // By = a party whose process is gone, said by its own host's daemon; NoMarker adds that its host has no durable marker of the term
	Confirm     Kind = "confirm"    // changes nothing; applied only where Term and By are still the primary's
	KeepOut     Kind = "keep-out"   // concerns no guest: Other.Host is kept out on the word of By.Host: Out, Reason
	Readmit     Kind = "readmit"    // concerns no guest: ends a KeepOut. By the host that fences, or an operator
	NoOp        Kind = "noop"       // changes nothing; it makes followers learn the commit index
)

// The commands about a suspended guest, all of level 3. Stop and Start have their part in it too: see Suspension.
const (
	// Suspend changes nothing. It comes before an operator's order reaches the primary, whose guest can't go on once it has asked for its Stop:
	// it shows that there is a majority, and that all members will understand that Stop.
	Suspend   Kind = "suspend"
	Saved     Kind = "saved"      // By = a process that has ended, said by its host's daemon: its image is whole
	ImageLost Kind = "image-lost" // By.Host has no image that is of use: Reason
	Resume    Kind = "resume"     // the operator wants the suspended guest to run, on Other.Host if that is named
	Discard   Kind = "discard"    // the operator gives the saved memory up
)

// The commands of level 4.
const (
	SetPoweroff Kind = "set-poweroff" // what happens when the guest powers itself off: OnPoweroff
	DiskSynced  Kind = "disk-synced"  // By = the replica of a CleanStop, said by its host: its disks bear the stop's marker
	DiskChanged Kind = "disk-changed" // the disks of By.Host were modified after a CleanStop; with NoMarker they are lost

	DropMemory    Kind = "drop-memory"    // sets Mirrored. By = the primary
	ProtectMemory Kind = "protect-memory" // clears it. By = the primary, Epoch = an acknowledged one with complete memory
)

// SetRestartDelay sets how long a mirror waits for a silent primary: RestartDelayMS. It needs level 5.
const SetRestartDelay Kind = "set-restart-delay"

// Level is the level that a cluster needs before a command of this kind is proposed (see consensus.Level).
func (k Kind) Level() int {
	switch k {
	case SetClock:
		return 2
	case Plug, RestoreDisks, Suspend, Saved, ImageLost, Resume, Discard:
		return 3
	case DiskSynced, DiskChanged, DropMemory, ProtectMemory:
		return 4
	}
	return max(1, settings[k].level)
}

// Command is one Raft log entry.
type Command struct {
	Kind  Kind   `json:"kind"`
	Guest string `json:"guest,omitempty"`
	// ID makes a proposal recognizable to its proposer, who may have sent it more than once.
	ID string `json:"id"`
	// Term is the term that the proposer believes in. A command whose term is not the assignment's
	// is refused: that is the whole fencing decision.
	Term  Term  `json:"term,omitempty"`
	By    Party `json:"by,omitzero"`
	Other Party `json:"other,omitzero"`
	Epoch Epoch `json:"epoch,omitempty"`
	// EpochTerm is the term in whose numbering Epoch counts. 0: the numbering of the assignment's Base,
	// where that goes on, else the numbering of Term.
	EpochTerm Term `json:"epoch_term,omitempty"`

	Spec    *Spec   `json:"spec,omitempty"`
	Desired Desired `json:"desired,omitempty"`
	// Reboot, with SetDesired and DesiredRunning, shuts the guest down first.
	Reboot bool `json:"reboot,omitempty" level:"5"`
	// CPU, with SetCPU, is the guest's processor from its next start on.
	CPU *CPUSpec `json:"cpu,omitempty"`
	// DropReplicaMS, with SetSlow, is the Spec's from now on.
	DropReplicaMS uint32 `json:"drop_replica_ms,omitempty"`
	// MirrorAfterMS, with SetSlow, is the Spec's from now on.
	MirrorAfterMS uint32 `json:"mirror_after_ms,omitempty" level:"4"`
	// RestartDelayMS, with SetRestartDelay, is the Spec's from now on.
	RestartDelayMS uint32 `json:"restart_delay_ms,omitempty" level:"5"`
	// WithoutMirror, with Start, says that the mirror has had its time to take over. See CanStartWithoutMirror.
	WithoutMirror bool `json:"without_mirror,omitempty" level:"5"`
	// Planned, with Surrender, says that the guest was shut down to restart on its mirror. Its host has not failed.
	Planned bool `json:"planned,omitempty" level:"5"`
	// Cause classifies Reason.
	Cause Cause `json:"cause,omitempty" level:"6"`
	// Evacuation, with Switchover or a Planned Surrender, says that a fault of the primary's host has led to the move.
	Evacuation bool `json:"evacuation,omitempty" level:"6"`
	// Mirrored, with Protect, says that the replica holds only the disks.
	Mirrored bool `json:"mirrored,omitempty" level:"4"`
	// Mode, with SetMode, is the Spec's from now on.
	Mode OutputMode `json:"mode,omitempty" level:"3"`
	// OnPanic, with SetPanic, is the Spec's from now on.
	OnPanic PanicPolicy `json:"on_panic,omitempty" level:"2"`
	// OnPoweroff, with SetPoweroff, is the Spec's from now on.
	OnPoweroff PoweroffPolicy `json:"on_poweroff,omitempty" level:"4"`
	// Halt, with Stop, says that the primary's host knows of no order for the stop.
	Halt Halt `json:"halt,omitempty" level:"4"`
	// FinalEpoch, with Stop, is the acknowledged epoch after which the guest did not run; 0: there is none.
	FinalEpoch Epoch `json:"final_epoch,omitempty" level:"4"`
	// StopMS, with SetStop, and StartAfter, with SetAfter, are the Spec's from now on.
	StopMS     uint32   `json:"stop_ms,omitempty" level:"2"`
	StartAfter []string `json:"start_after,omitempty" level:"2"`
	// Hosts, with SetHosts, are the Spec's from now on.
	Hosts []string `json:"hosts,omitempty" level:"2"`
	// SwitchControl, with SetSwitch, is that of all network cards in the Spec from now on.
	SwitchControl bool `json:"switch_control,omitempty" level:"2"`
	// ClockOffset, with SetClock, is the Spec's from now on.
	ClockOffset int32 `json:"clock_offset,omitempty" level:"2"`
	// CDROM, with SetCDROM, has the medium that is in Drive from now on, and the bus if that changes.
	CDROM CDROM `json:"cdrom,omitzero" level:"2"`
	Drive int   `json:"drive,omitempty" level:"3"`
	// Restoration, with RestoreDisks or Create, are the guest's disks from now on.
	Restoration *Restoration `json:"restoration,omitempty" level:"3"`
	// Hardware, with SetHardware, is what the Spec gets.
	Hardware Hardware `json:"hardware,omitzero" level:"3"`
	// Revision, with a setting, is the Assignment.Revision that the change is based on; empty: any.
	Revision string `json:"revision,omitempty" level:"5"`
	// Disk and Storage, with SetStorage, are a disk's number and its new storage.
	Disk    int    `json:"disk,omitempty" level:"5"`
	Storage string `json:"storage,omitempty" level:"5"`
	// Ready, with Plug, names the Step.
	Ready    Ready `json:"ready,omitzero" level:"3"`
	NoMarker bool  `json:"no_marker,omitempty"`
	// Suspend, with Stop, has the guest's processes save its memory. Resume, with Start, says that the process has read its host's image.
	Suspend bool `json:"suspend,omitempty" level:"3"`
	Resume  bool `json:"resume,omitempty" level:"3"`
	// Out, with KeepOut and Readmit, is the reason for which the host is kept out.
	Out OutKind `json:"out,omitempty"`
	// MarkerTerm, with Start, is the term of the durable marker on the starting host's disk.
	MarkerTerm Term `json:"marker_term,omitempty"`
	// AcceptLoss, with Start, is the operator's explicit order to start from a disk that is not known
	// to be current; it holds the loss in the operator's words and goes into the event log.
	AcceptLoss string `json:"accept_loss,omitempty"`
	Operator   string `json:"operator,omitempty"`
	Reason     string `json:"reason,omitempty"`
}

// Verdict is the outcome of a command that Raft has committed and the state machine has seen. (An
// outcome that is not known is not a verdict: the proposer holds its output and asks again.)
type Verdict struct {
	Applied bool   `json:"applied"`
	Reason  string `json:"reason,omitempty"` // why it was refused, for people
	// Assignment is the guest's assignment after the command. A refusal is no verdict on anything
	// but the command: the asker reads the assignment and acts on that.
	Assignment Assignment `json:"assignment"`
	Index      uint64     `json:"index"` // of the Raft log
}
