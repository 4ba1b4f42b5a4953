package console

import (
	"github.com/pollux-ha/pollux/alert"
	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/access"
	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/cluster/judge/activity"
	"github.com/pollux-ha/pollux/cluster/judge/backupplan"
	"github.com/pollux-ha/pollux/cluster/judge/coverage"
	"github.com/pollux-ha/pollux/cluster/judge/drill"
	"github.com/pollux-ha/pollux/cluster/judge/evidence"
	"github.com/pollux-ha/pollux/cluster/judge/images"
	"github.com/pollux-ha/pollux/cluster/judge/incident"
	"github.com/pollux-ha/pollux/cluster/judge/placement"
	"github.com/pollux-ha/pollux/cluster/judge/readiness"
	"github.com/pollux-ha/pollux/cluster/judge/restorepoint"
	"github.com/pollux-ha/pollux/cluster/judge/review"
	"github.com/pollux-ha/pollux/cluster/judge/site"
	"github.com/pollux-ha/pollux/cluster/link"
	"github.com/pollux-ha/pollux/cluster/pact"
	"github.com/pollux-ha/pollux/cluster/pki"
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

	Role = access.Role

	AlarmAcknowledgement = alarms.Acknowledgement
	AlarmEffect          = alarms.Effect
	AlarmSeverity        = alarms.Severity

	DiskJobPhase      = hostinfo.Phase
	FenceOutcome      = hostinfo.FenceReport
	FlushTimes        = hostinfo.Times
	GuestFileInfo     = hostinfo.GuestFile
	GuestFileType     = hostinfo.FileType
	GuestStorage      = hostinfo.GuestStorage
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

	TaskLane  = activity.Lane
	TaskState = activity.State
	TaskStop  = activity.Stop

	BackupCalendar = backupplan.Calendar
	BackupFailure  = backupplan.Failure
	BackupRecord   = backupplan.Backup
	RunningBackup  = backupplan.Running

	AvailabilityCause   = coverage.Cause
	AvailabilityDispute = coverage.Dispute
	AvailabilityMark    = coverage.Mark
	AvailabilitySpan    = coverage.Span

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

	DiskFault            = link.DiskFault
	DrillComparison      = link.Comparison
	GuestAddress         = link.Address
	HotplugStatus        = link.Plugging
	LinkFault            = link.LinkFault
	PreseedStatus        = link.Ahead
	ProcessBackup        = link.Backup
	ProcessBackupOutcome = link.BackupOutcome
	ProcessBalloon       = link.Balloon
	ProcessDiskDamage    = link.DiskDamage
	ProcessDiskHealth    = link.DiskHealth
	ProcessDump          = link.Dump
	ProcessExport        = link.Export
	ProcessFact          = link.Fact
	ProcessFault         = link.ProcessFault
	ProcessFreeze        = link.Freeze
	ProcessFullBackup    = link.FullBackup
	ProcessHistogram     = link.Histogram
	ProcessLockstep      = link.Lockstep
	ProcessMemory        = link.Memory
	ProcessRole          = link.Role
	ProcessSandboxGap    = link.SandboxGap
	ProcessSecondCopy    = link.SecondCopy
	ProcessStatus        = link.Status
	ProcessSwitchFrames  = link.SwitchFrames
	ProcessSync          = link.Sync
	ProcessTraffic       = link.Traffic
	ReplicationLink      = link.Link
	SentPages            = link.Sent
	Timestamp            = link.Moment
	TimingSummary        = link.Summary

	Assignment          = pact.Assignment
	Bus                 = pact.Bus
	CDROM               = pact.CDROM
	CPUSpec             = pact.CPUSpec
	Cable               = pact.Cable
	CleanStop           = pact.CleanStop
	DesiredState        = pact.Desired
	DeviceSlot          = pact.Place
	Disc                = pact.Disc
	DiskClaim           = pact.Claim
	DiskCopy            = pact.DiskCopy
	DiskID              = pact.DiskID
	DiskSpec            = pact.DiskSpec
	Epoch               = pact.Epoch
	GuestIdentity       = pact.Identity
	Halt                = pact.Halt
	Hardware            = pact.Hardware
	Hotplug             = pact.Plugging
	Incarnation         = pact.Incarnation
	Kind                = pact.Kind
	LostImage           = pact.LostImage
	Mode                = pact.Mode
	NICChange           = pact.NICChange
	NICConnectionChange = pact.CardChange
	NICModel            = pact.NICModel
	NetSpec             = pact.NetSpec
	OutputMode          = pact.OutputMode
	PanicPolicy         = pact.PanicPolicy
	PoweroffPolicy      = pact.PoweroffPolicy
	ProcessID           = pact.Party
	Quarantine          = pact.Out
	QuarantineKind      = pact.OutKind
	RestoreRecord       = pact.Restored
	Spec                = pact.Spec
	Suspension          = pact.Suspension
	Term                = pact.Term
	Trust               = pact.Trust

	CAKeyCopyProof = pki.CopyProof
	TLSIdentity    = pki.Identity

	ScreenButtons   = display.Buttons
	ScreenKey       = display.Key
	ScreenModifiers = display.Modifiers
	ScreenPart      = display.Part
)

// The values of Role, Mode and DesiredState.
const (
	Administrator = access.Administrator
	Operator      = access.Operator
	Auditor       = access.Auditor
	Viewer        = access.Viewer

	Stopped   = pact.Stopped
	Solo      = pact.Solo
	Protected = pact.Protected

	DesiredStopped = pact.DesiredStopped
	DesiredRunning = pact.DesiredRunning
)
