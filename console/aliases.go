package console

import (
	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/alarms/alert"
	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/cluster/availability"
	"github.com/pollux-ha/pollux/cluster/backup/backupplan"
	"github.com/pollux-ha/pollux/cluster/backup/restorepoint"
	"github.com/pollux-ha/pollux/cluster/drill"
	"github.com/pollux-ha/pollux/cluster/events/review"
	"github.com/pollux-ha/pollux/cluster/health/readiness"
	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/cluster/images"
	"github.com/pollux-ha/pollux/cluster/incident"
	"github.com/pollux-ha/pollux/cluster/incident/evidence"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/operations/tasks"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/cluster/placement"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/cluster/site"
	"github.com/pollux-ha/pollux/display"
)

// The types of other packages that requests and responses contain, so that a client needs no other import.
type (
	ReceiverDefinition = alert.Receiver
	ReceiverKind       = alert.Kind
	ReceiverSecrets    = alert.Secrets
	ReceiverSettings   = alert.Settings

	AuditEvent  = audit.Event
	AuditFilter = audit.Filter
	AuditKind   = audit.Kind

	Role = auth.Role

	AlarmAcknowledgement = alarms.Acknowledgement
	AlarmEffect          = alarms.Effect
	AlarmSeverity        = alarms.Severity

	DiskJobPhase      = hostinfo.Phase
	FenceOutcome      = hostinfo.FenceReport
	FlushTimes        = hostinfo.Times
	GuestFileInfo     = hostinfo.GuestFile
	GuestFileType     = hostinfo.FileType
	GuestStorage      = hostinfo.GuestStorage
	Leftover          = hostinfo.Leftover
	PortTest          = hostinfo.PortTest
	HostClock         = hostinfo.Clock
	HostEncryptionKey = hostinfo.EncryptionKey
	HostHardware      = hostinfo.Machine
	HostLink          = hostinfo.Link
	HostNetwork       = hostinfo.Network
	HostWatchdog      = hostinfo.Watchdog
	StorageUse        = hostinfo.StorageUse
	SupportFile       = hostinfo.SupportFile
	UnownedVolumes    = hostinfo.UnownedVolumes
	Volume            = hostinfo.Volume

	TaskLane  = tasks.Lane
	TaskState = tasks.State
	TaskStop  = tasks.Stop

	BackupCalendar = backupplan.Calendar
	BackupFailure  = backupplan.Failure
	BackupRecord   = backupplan.Backup
	RunningBackup  = backupplan.Running

	AvailabilityCause   = availability.Cause
	AvailabilityDispute = availability.Dispute
	AvailabilityMark    = availability.Mark
	AvailabilitySpan    = availability.Span

	DrillPlan   = drill.Plan
	DrillRecord = drill.Record
	DrillState  = drill.State

	EvidenceBasis      = evidence.Basis
	EvidenceDecision   = evidence.Decision
	EvidenceEntry      = evidence.Entry
	EvidenceFact       = evidence.Fact
	EvidenceKind       = evidence.Kind
	EvidenceMove       = evidence.Move
	EvidenceNewPrimary = evidence.Survivor
	EvidenceOldPrimary = evidence.Loser
	EvidenceRecord     = evidence.Record

	ImageCopy     = images.Copy
	ImageInfo     = images.Image
	ImageKind     = images.Kind
	ImportOptions = images.ImportOptions
	ImportPlan    = images.ImportPlan
	SourceDisk    = images.SourceDisk

	IncidentCause        = incident.Cause
	IncidentEffect       = incident.Effect
	IncidentMeasurements = incident.Measurements
	IncidentOutcome      = incident.Outcome
	IncidentSample       = incident.Sample
	IncidentStep         = incident.Step

	PlacementBreach   = placement.Breach
	PlacementKind     = placement.Kind
	PlacementPurchase = placement.Purchase

	ReadinessGuest = readiness.Guest
	ReadinessHost  = readiness.Host
	ReadinessLoss  = readiness.Loss

	RestorePointCapture  = restorepoint.Capture
	RestorePointHardware = restorepoint.Hardware
	RestorePointKind     = restorepoint.Kind
	RestorePointStatus   = restorepoint.Status

	ReviewLine = review.Line

	SiteCopy          = site.Copy
	SiteFailoverGuest = site.Taken

	DiskFault            = ipc.DiskFault
	DrillComparison      = ipc.Comparison
	GuestAddress         = ipc.Address
	HotplugStatus        = ipc.Hotplug
	LinkFault            = ipc.LinkFault
	PreseedStatus        = ipc.Preseed
	ProcessBackup        = ipc.Backup
	ProcessBackupOutcome = ipc.BackupOutcome
	ProcessBalloon       = ipc.Balloon
	ProcessDiskDamage    = ipc.DiskDamage
	ProcessDiskHealth    = ipc.DiskHealth
	ProcessDump          = ipc.Dump
	ProcessExport        = ipc.Export
	ProcessFact          = ipc.Fact
	ProcessFault         = ipc.ProcessFault
	ProcessFreeze        = ipc.Freeze
	ProcessFullBackup    = ipc.FullBackup
	ProcessHistogram     = ipc.Histogram
	ProcessLockstep      = ipc.Lockstep
	ProcessMemory        = ipc.Memory
	ProcessRole          = ipc.Role
	ProcessSandboxGap    = ipc.SandboxGap
	ProcessSecondCopy    = ipc.SecondCopy
	ProcessStatus        = ipc.Status
	ProcessSwitchFrames  = ipc.SwitchFrames
	ProcessSync          = ipc.Sync
	ProcessTraffic       = ipc.Traffic
	ReplicationLink      = ipc.Link
	SentPages            = ipc.Sent
	Timestamp            = ipc.Timestamp
	TimingSummary        = ipc.Summary

	Assignment          = raftstate.Assignment
	Bus                 = raftstate.Bus
	CDROM               = raftstate.CDROM
	CPUSpec             = raftstate.CPUSpec
	Cable               = raftstate.Cable
	CleanStop           = raftstate.CleanStop
	DesiredState        = raftstate.Desired
	DeviceSlot          = raftstate.Place
	Disc                = raftstate.Disc
	DiskClaim           = raftstate.Claim
	DiskCopy            = raftstate.DiskCopy
	DiskID              = raftstate.DiskID
	DiskSpec            = raftstate.DiskSpec
	Epoch               = raftstate.Epoch
	FormerName          = raftstate.FormerName
	GuestIdentity       = raftstate.Identity
	Halt                = raftstate.Halt
	Hardware            = raftstate.Hardware
	Hotplug             = raftstate.Plugging
	Incarnation         = raftstate.Incarnation
	Kind                = raftstate.Kind
	LostImage           = raftstate.LostImage
	Mode                = raftstate.Mode
	NICChange           = raftstate.NICChange
	NICConnectionChange = raftstate.NICConnectionChange
	NICModel            = raftstate.NICModel
	NetSpec             = raftstate.NetSpec
	OutputMode          = raftstate.OutputMode
	PanicPolicy         = raftstate.PanicPolicy
	PoweroffPolicy      = raftstate.PoweroffPolicy
	ProcessID           = raftstate.ProcessID
	Quarantine          = raftstate.Quarantine
	QuarantineKind      = raftstate.QuarantineKind
	RestoreRecord       = raftstate.Restored
	Spec                = raftstate.Spec
	Suspension          = raftstate.Suspension
	Term                = raftstate.Term
	Trust               = raftstate.Trust

	CAKeyCopyProof = pki.CopyProof
	TLSIdentity    = pki.Identity

	ScreenButtons   = display.Buttons
	ScreenKey       = display.Key
	ScreenModifiers = display.Modifiers
	ScreenPart      = display.Part
)

// The values of Role, Mode and DesiredState.
const (
	Administrator = auth.Administrator
	Operator      = auth.Operator
	Auditor       = auth.Auditor
	Viewer        = auth.Viewer

	Stopped   = raftstate.Stopped
	Solo      = raftstate.Solo
	Protected = raftstate.Protected

	DesiredStopped = raftstate.DesiredStopped
	DesiredRunning = raftstate.DesiredRunning
)
