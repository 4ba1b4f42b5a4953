package openapi

import (
	"reflect"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/availability"
	"github.com/pollux-ha/pollux/cluster/backup/backupplan"
	"github.com/pollux-ha/pollux/cluster/backup/backupstore"
	"github.com/pollux-ha/pollux/cluster/backup/restorepoint"
	"github.com/pollux-ha/pollux/cluster/backup/retention"
	"github.com/pollux-ha/pollux/cluster/backup/snapshotplan"
	"github.com/pollux-ha/pollux/cluster/drill"
	"github.com/pollux-ha/pollux/cluster/events/review"
	"github.com/pollux-ha/pollux/cluster/health"
	"github.com/pollux-ha/pollux/cluster/health/readiness"
	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/cluster/images"
	"github.com/pollux-ha/pollux/cluster/incident"
	"github.com/pollux-ha/pollux/cluster/incident/evidence"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/maintenance"
	"github.com/pollux-ha/pollux/cluster/maintenance/maintenanceplan"
	"github.com/pollux-ha/pollux/cluster/operations/tasks"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/cluster/placement"
	"github.com/pollux-ha/pollux/cluster/placement/replicamove"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/cluster/site"
	"github.com/pollux-ha/pollux/cluster/site/sitesync"
	"github.com/pollux-ha/pollux/display"
)

// schemaNames pins the schemas whose names differ from their Go types'. Generated clients use these names, so an entry
// stays when its type is moved or renamed, and a type that is renamed gets one.
var schemaNames = map[reflect.Type]string{
	reflect.TypeFor[tasks.Stop]():                    "StopOfActivity",
	reflect.TypeFor[tasks.Task]():                    "TaskOfActivity",
	reflect.TypeFor[alarms.Acknowledgement]():        "AcknowledgementOfAlarms",
	reflect.TypeFor[alarms.Alarm]():                  "AlarmOfAlarms",
	reflect.TypeFor[alarms.Effect]():                 "EffectOfAlarms",
	reflect.TypeFor[alarms.Group]():                  "GroupOfAlarms",
	reflect.TypeFor[backupplan.Backup]():             "BackupOfBackupplan",
	reflect.TypeFor[backupplan.Failure]():            "FailureOfBackupplan",
	reflect.TypeFor[backupplan.Plan]():               "PlanOfBackupplan",
	reflect.TypeFor[backupplan.PolicyStatus]():       "PolicyStatusOfBackupplan",
	reflect.TypeFor[backupplan.RetentionEffect]():    "RetentionEffectOfBackupplan",
	reflect.TypeFor[backupplan.Running]():            "RunningOfBackupplan",
	reflect.TypeFor[backupplan.Status]():             "StatusOfBackupplan",
	reflect.TypeFor[backupstore.Manifest]():          "ParcelOfBackups",
	reflect.TypeFor[backupstore.ManifestImage]():     "PieceOfBackups",
	reflect.TypeFor[availability.Cause]():            "CauseOfCoverage",
	reflect.TypeFor[availability.Coverage]():         "CoverageOfCoverage",
	reflect.TypeFor[availability.Dispute]():          "DisputeOfCoverage",
	reflect.TypeFor[availability.Mark]():             "MarkOfCoverage",
	reflect.TypeFor[availability.Objective]():        "ObjectiveOfCoverage",
	reflect.TypeFor[availability.Span]():             "SpanOfCoverage",
	reflect.TypeFor[availability.Story]():            "StoryOfCoverage",
	reflect.TypeFor[availability.Timeline]():         "TimelineOfCoverage",
	reflect.TypeFor[display.Event]():                 "EventOfDisplay",
	reflect.TypeFor[display.Part]():                  "PartOfDisplay",
	reflect.TypeFor[display.Update]():                "PictureOfDisplay",
	reflect.TypeFor[drill.Plan]():                    "PlanOfDrill",
	reflect.TypeFor[drill.Request]():                 "RequestOfDrill",
	reflect.TypeFor[drill.Result]():                  "ResultOfDrill",
	reflect.TypeFor[drill.Status]():                  "StatusOfDrill",
	reflect.TypeFor[evidence.Decision]():             "DecisionOfEvidence",
	reflect.TypeFor[evidence.Entry]():                "EntryOfEvidence",
	reflect.TypeFor[evidence.Fact]():                 "FactOfEvidence",
	reflect.TypeFor[evidence.Loser]():                "LoserOfEvidence",
	reflect.TypeFor[evidence.Move]():                 "MoveOfEvidence",
	reflect.TypeFor[evidence.Record]():               "RecordOfEvidence",
	reflect.TypeFor[evidence.Report]():               "ReportOfEvidence",
	reflect.TypeFor[evidence.Survivor]():             "SurvivorOfEvidence",
	reflect.TypeFor[health.Reason]():                 "ReasonOfHealth",
	reflect.TypeFor[hostinfo.Clock]():                "ClockOfHostinfo",
	reflect.TypeFor[hostinfo.DiskJob]():              "DiskJobOfHostinfo",
	reflect.TypeFor[hostinfo.Encryption]():           "EncryptionOfHostinfo",
	reflect.TypeFor[hostinfo.EncryptionKey]():        "EncryptionKeyOfHostinfo",
	reflect.TypeFor[hostinfo.FenceDevice]():          "FenceDeviceOfHostinfo",
	reflect.TypeFor[hostinfo.FenceReport]():          "FenceReportOfHostinfo",
	reflect.TypeFor[hostinfo.Fencing]():              "FencingOfHostinfo",
	reflect.TypeFor[hostinfo.FileListing]():          "FileListingOfHostinfo",
	reflect.TypeFor[hostinfo.FileSystem]():           "FileSystemOfHostinfo",
	reflect.TypeFor[hostinfo.GuestFile]():            "GuestFileOfHostinfo",
	reflect.TypeFor[hostinfo.GuestStorage]():         "GuestStorageOfHostinfo",
	reflect.TypeFor[hostinfo.Link]():                 "LinkOfHostinfo",
	reflect.TypeFor[hostinfo.LinkGauge]():            "LinkGaugeOfHostinfo",
	reflect.TypeFor[hostinfo.LostRange]():            "LostRangeOfHostinfo",
	reflect.TypeFor[hostinfo.Machine]():              "MachineOfHostinfo",
	reflect.TypeFor[hostinfo.Network]():              "NetworkOfHostinfo",
	reflect.TypeFor[hostinfo.Snapshot]():             "SnapshotOfHostinfo",
	reflect.TypeFor[hostinfo.Storage]():              "StorageOfHostinfo",
	reflect.TypeFor[hostinfo.StorageChange]():        "StorageChangeOfHostinfo",
	reflect.TypeFor[hostinfo.Support]():              "SupportOfHostinfo",
	reflect.TypeFor[hostinfo.SupportFile]():          "SupportFileOfHostinfo",
	reflect.TypeFor[hostinfo.Survey]():               "SurveyOfHostinfo",
	reflect.TypeFor[hostinfo.Times]():                "TimesOfHostinfo",
	reflect.TypeFor[hostinfo.UnownedVolumes]():       "UnownedVolumesOfHostinfo",
	reflect.TypeFor[hostinfo.Volume]():               "VolumeOfHostinfo",
	reflect.TypeFor[hostinfo.Watchdog]():             "WatchdogOfHostinfo",
	reflect.TypeFor[images.Copy]():                   "CopyOfImages",
	reflect.TypeFor[images.Status]():                 "StatusOfImages",
	reflect.TypeFor[incident.Effect]():               "EffectOfIncident",
	reflect.TypeFor[incident.Incident]():             "IncidentOfIncident",
	reflect.TypeFor[incident.Measurements]():         "MeasurementsOfIncident",
	reflect.TypeFor[incident.Sample]():               "SampleOfIncident",
	reflect.TypeFor[incident.Step]():                 "StepOfIncident",
	reflect.TypeFor[ipc.Address]():                   "AddressOfLink",
	reflect.TypeFor[ipc.Preseed]():                   "AheadOfLink",
	reflect.TypeFor[ipc.Backup]():                    "BackupOfLink",
	reflect.TypeFor[ipc.BackupOutcome]():             "BackupOutcomeOfLink",
	reflect.TypeFor[ipc.Balloon]():                   "BalloonOfLink",
	reflect.TypeFor[ipc.Comparison]():                "ComparisonOfLink",
	reflect.TypeFor[ipc.DiskDamage]():                "DiskDamageOfLink",
	reflect.TypeFor[ipc.DiskFault]():                 "DiskFaultOfLink",
	reflect.TypeFor[ipc.DiskHealth]():                "DiskHealthOfLink",
	reflect.TypeFor[ipc.Dump]():                      "DumpOfLink",
	reflect.TypeFor[ipc.Export]():                    "ExportOfLink",
	reflect.TypeFor[ipc.Fact]():                      "FactOfLink",
	reflect.TypeFor[ipc.Freeze]():                    "FreezeOfLink",
	reflect.TypeFor[ipc.Histogram]():                 "HistogramOfLink",
	reflect.TypeFor[ipc.Link]():                      "LinkOfLink",
	reflect.TypeFor[ipc.LinkFault]():                 "LinkFaultOfLink",
	reflect.TypeFor[ipc.Lockstep]():                  "LockstepOfLink",
	reflect.TypeFor[ipc.Memory]():                    "MemoryOfLink",
	reflect.TypeFor[ipc.Hotplug]():                   "PluggingOfLink",
	reflect.TypeFor[ipc.ProcessFault]():              "ProcessFaultOfLink",
	reflect.TypeFor[ipc.SecondCopy]():                "SecondCopyOfLink",
	reflect.TypeFor[ipc.Sent]():                      "SentOfLink",
	reflect.TypeFor[ipc.Status]():                    "StatusOfLink",
	reflect.TypeFor[ipc.Summary]():                   "SummaryOfLink",
	reflect.TypeFor[ipc.SwitchFrames]():              "SwitchFramesOfLink",
	reflect.TypeFor[ipc.Sync]():                      "SyncOfLink",
	reflect.TypeFor[ipc.Traffic]():                   "TrafficOfLink",
	reflect.TypeFor[maintenance.GuestOutcome]():      "FateOfMaintenance",
	reflect.TypeFor[maintenanceplan.Window]():        "WindowOfMaintenanceplan",
	reflect.TypeFor[replicamove.Status]():            "StatusOfMove",
	reflect.TypeFor[raftstate.Assignment]():          "AssignmentOfPact",
	reflect.TypeFor[raftstate.CDROM]():               "CDROMOfPact",
	reflect.TypeFor[raftstate.CPUSpec]():             "CPUSpecOfPact",
	reflect.TypeFor[raftstate.NICConnectionChange](): "CardChangeOfPact",
	reflect.TypeFor[raftstate.Claim]():               "ClaimOfPact",
	reflect.TypeFor[raftstate.CleanStop]():           "CleanStopOfPact",
	reflect.TypeFor[raftstate.Disc]():                "DiscOfPact",
	reflect.TypeFor[raftstate.DiskCopy]():            "DiskCopyOfPact",
	reflect.TypeFor[raftstate.DiskSpec]():            "DiskSpecOfPact",
	reflect.TypeFor[raftstate.Hardware]():            "HardwareOfPact",
	reflect.TypeFor[raftstate.Identity]():            "IdentityOfPact",
	reflect.TypeFor[raftstate.LostImage]():           "LostImageOfPact",
	reflect.TypeFor[raftstate.NICChange]():           "NICChangeOfPact",
	reflect.TypeFor[raftstate.NetSpec]():             "NetSpecOfPact",
	reflect.TypeFor[raftstate.Quarantine]():          "OutOfPact",
	reflect.TypeFor[raftstate.ProcessID]():           "PartyOfPact",
	reflect.TypeFor[raftstate.Plugging]():            "PluggingOfPact",
	reflect.TypeFor[raftstate.Restored]():            "RestoredOfPact",
	reflect.TypeFor[raftstate.Spec]():                "SpecOfPact",
	reflect.TypeFor[raftstate.Suspension]():          "SuspensionOfPact",
	reflect.TypeFor[raftstate.Trust]():               "TrustOfPact",
	reflect.TypeFor[pki.CopyProof]():                 "CopyProofOfPki",
	reflect.TypeFor[placement.Breach]():              "BreachOfPlacement",
	reflect.TypeFor[placement.Forecast]():            "ForecastOfPlacement",
	reflect.TypeFor[placement.Loss]():                "LossOfPlacement",
	reflect.TypeFor[placement.Purchase]():            "PurchaseOfPlacement",
	reflect.TypeFor[placement.Rule]():                "RuleOfPlacement",
	reflect.TypeFor[placement.Step]():                "StepOfPlacement",
	reflect.TypeFor[readiness.Cluster]():             "ClusterOfReadiness",
	reflect.TypeFor[readiness.Guest]():               "GuestOfReadiness",
	reflect.TypeFor[readiness.Host]():                "HostOfReadiness",
	reflect.TypeFor[readiness.Loss]():                "LossOfReadiness",
	reflect.TypeFor[restorepoint.Hardware]():         "HardwareOfRestorepoint",
	reflect.TypeFor[restorepoint.Point]():            "PointOfRestorepoint",
	reflect.TypeFor[retention.Hold]():                "HoldOfRetention",
	reflect.TypeFor[review.Line]():                   "LineOfReview",
	reflect.TypeFor[review.Review]():                 "ReviewOfReview",
	reflect.TypeFor[site.Copy]():                     "CopyOfSite",
	reflect.TypeFor[site.From]():                     "FromOfSite",
	reflect.TypeFor[site.Status]():                   "StatusOfSite",
	reflect.TypeFor[site.Taken]():                    "TakenOfSite",
	reflect.TypeFor[site.To]():                       "ToOfSite",
	reflect.TypeFor[sitesync.Answer]():               "AnswerOfSites",
	reflect.TypeFor[sitesync.Greeting]():             "GreetingOfSites",
	reflect.TypeFor[snapshotplan.Plan]():             "PlanOfSnapshotplan",
	reflect.TypeFor[snapshotplan.Status]():           "StatusOfSnapshotplan",
}
