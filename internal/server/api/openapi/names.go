package openapi

import (
	"reflect"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/guests/sites"
	"github.com/pollux-ha/pollux/cluster/host/backups"
	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/cluster/judge/activity"
	"github.com/pollux-ha/pollux/cluster/judge/backupplan"
	"github.com/pollux-ha/pollux/cluster/judge/coverage"
	"github.com/pollux-ha/pollux/cluster/judge/drill"
	"github.com/pollux-ha/pollux/cluster/judge/evidence"
	"github.com/pollux-ha/pollux/cluster/judge/health"
	"github.com/pollux-ha/pollux/cluster/judge/images"
	"github.com/pollux-ha/pollux/cluster/judge/incident"
	"github.com/pollux-ha/pollux/cluster/judge/maintenance"
	"github.com/pollux-ha/pollux/cluster/judge/maintenanceplan"
	"github.com/pollux-ha/pollux/cluster/judge/move"
	"github.com/pollux-ha/pollux/cluster/judge/placement"
	"github.com/pollux-ha/pollux/cluster/judge/readiness"
	"github.com/pollux-ha/pollux/cluster/judge/restorepoint"
	"github.com/pollux-ha/pollux/cluster/judge/retention"
	"github.com/pollux-ha/pollux/cluster/judge/review"
	"github.com/pollux-ha/pollux/cluster/judge/site"
	"github.com/pollux-ha/pollux/cluster/judge/snapshotplan"
	"github.com/pollux-ha/pollux/cluster/link"
	"github.com/pollux-ha/pollux/cluster/pact"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/display"
)

// schemaNames pins the schemas whose names differ from their Go types'. Generated clients use these names, so an entry stays when its type is
// moved or renamed, and a type that is renamed gets one.
var schemaNames = map[reflect.Type]string{
	reflect.TypeFor[activity.Stop]():              "StopOfActivity",
	reflect.TypeFor[activity.Task]():              "TaskOfActivity",
	reflect.TypeFor[alarms.Acknowledgement]():     "AcknowledgementOfAlarms",
	reflect.TypeFor[alarms.Alarm]():               "AlarmOfAlarms",
	reflect.TypeFor[alarms.Effect]():              "EffectOfAlarms",
	reflect.TypeFor[alarms.Group]():               "GroupOfAlarms",
	reflect.TypeFor[backupplan.Backup]():          "BackupOfBackupplan",
	reflect.TypeFor[backupplan.Failure]():         "FailureOfBackupplan",
	reflect.TypeFor[backupplan.Plan]():            "PlanOfBackupplan",
	reflect.TypeFor[backupplan.PolicyStatus]():    "PolicyStatusOfBackupplan",
	reflect.TypeFor[backupplan.RetentionEffect](): "RetentionEffectOfBackupplan",
	reflect.TypeFor[backupplan.Running]():         "RunningOfBackupplan",
	reflect.TypeFor[backupplan.Status]():          "StatusOfBackupplan",
	reflect.TypeFor[backups.Parcel]():             "ParcelOfBackups",
	reflect.TypeFor[backups.Piece]():              "PieceOfBackups",
	reflect.TypeFor[coverage.Cause]():             "CauseOfCoverage",
	reflect.TypeFor[coverage.Coverage]():          "CoverageOfCoverage",
	reflect.TypeFor[coverage.Dispute]():           "DisputeOfCoverage",
	reflect.TypeFor[coverage.Mark]():              "MarkOfCoverage",
	reflect.TypeFor[coverage.Objective]():         "ObjectiveOfCoverage",
	reflect.TypeFor[coverage.Span]():              "SpanOfCoverage",
	reflect.TypeFor[coverage.Story]():             "StoryOfCoverage",
	reflect.TypeFor[coverage.Timeline]():          "TimelineOfCoverage",
	reflect.TypeFor[display.Event]():              "EventOfDisplay",
	reflect.TypeFor[display.Part]():               "PartOfDisplay",
	reflect.TypeFor[display.Picture]():            "PictureOfDisplay",
	reflect.TypeFor[drill.Plan]():                 "PlanOfDrill",
	reflect.TypeFor[drill.Request]():              "RequestOfDrill",
	reflect.TypeFor[drill.Result]():               "ResultOfDrill",
	reflect.TypeFor[drill.Status]():               "StatusOfDrill",
	reflect.TypeFor[evidence.Decision]():          "DecisionOfEvidence",
	reflect.TypeFor[evidence.Entry]():             "EntryOfEvidence",
	reflect.TypeFor[evidence.Fact]():              "FactOfEvidence",
	reflect.TypeFor[evidence.Loser]():             "LoserOfEvidence",
	reflect.TypeFor[evidence.Move]():              "MoveOfEvidence",
	reflect.TypeFor[evidence.Record]():            "RecordOfEvidence",
	reflect.TypeFor[evidence.Report]():            "ReportOfEvidence",
	reflect.TypeFor[evidence.Survivor]():          "SurvivorOfEvidence",
	reflect.TypeFor[health.Reason]():              "ReasonOfHealth",
	reflect.TypeFor[hostinfo.Clock]():             "ClockOfHostinfo",
	reflect.TypeFor[hostinfo.DiskJob]():           "DiskJobOfHostinfo",
	reflect.TypeFor[hostinfo.Encryption]():        "EncryptionOfHostinfo",
	reflect.TypeFor[hostinfo.EncryptionKey]():     "EncryptionKeyOfHostinfo",
	reflect.TypeFor[hostinfo.FenceDevice]():       "FenceDeviceOfHostinfo",
	reflect.TypeFor[hostinfo.FenceReport]():       "FenceReportOfHostinfo",
	reflect.TypeFor[hostinfo.Fencing]():           "FencingOfHostinfo",
	reflect.TypeFor[hostinfo.FileListing]():       "FileListingOfHostinfo",
	reflect.TypeFor[hostinfo.FileSystem]():        "FileSystemOfHostinfo",
	reflect.TypeFor[hostinfo.GuestFile]():         "GuestFileOfHostinfo",
	reflect.TypeFor[hostinfo.GuestStorage]():      "GuestStorageOfHostinfo",
	reflect.TypeFor[hostinfo.Link]():              "LinkOfHostinfo",
	reflect.TypeFor[hostinfo.LinkGauge]():         "LinkGaugeOfHostinfo",
	reflect.TypeFor[hostinfo.LostRange]():         "LostRangeOfHostinfo",
	reflect.TypeFor[hostinfo.Machine]():           "MachineOfHostinfo",
	reflect.TypeFor[hostinfo.Network]():           "NetworkOfHostinfo",
	reflect.TypeFor[hostinfo.Snapshot]():          "SnapshotOfHostinfo",
	reflect.TypeFor[hostinfo.Storage]():           "StorageOfHostinfo",
	reflect.TypeFor[hostinfo.StorageChange]():     "StorageChangeOfHostinfo",
	reflect.TypeFor[hostinfo.Support]():           "SupportOfHostinfo",
	reflect.TypeFor[hostinfo.SupportFile]():       "SupportFileOfHostinfo",
	reflect.TypeFor[hostinfo.Survey]():            "SurveyOfHostinfo",
	reflect.TypeFor[hostinfo.Times]():             "TimesOfHostinfo",
	reflect.TypeFor[hostinfo.UnownedVolumes]():    "UnownedVolumesOfHostinfo",
	reflect.TypeFor[hostinfo.Volume]():            "VolumeOfHostinfo",
	reflect.TypeFor[hostinfo.Watchdog]():          "WatchdogOfHostinfo",
	reflect.TypeFor[images.Copy]():                "CopyOfImages",
	reflect.TypeFor[images.Status]():              "StatusOfImages",
	reflect.TypeFor[incident.Effect]():            "EffectOfIncident",
	reflect.TypeFor[incident.Incident]():          "IncidentOfIncident",
	reflect.TypeFor[incident.Measurements]():      "MeasurementsOfIncident",
	reflect.TypeFor[incident.Sample]():            "SampleOfIncident",
	reflect.TypeFor[incident.Step]():              "StepOfIncident",
	reflect.TypeFor[link.Address]():               "AddressOfLink",
	reflect.TypeFor[link.Ahead]():                 "AheadOfLink",
	reflect.TypeFor[link.Backup]():                "BackupOfLink",
	reflect.TypeFor[link.BackupOutcome]():         "BackupOutcomeOfLink",
	reflect.TypeFor[link.Balloon]():               "BalloonOfLink",
	reflect.TypeFor[link.Comparison]():            "ComparisonOfLink",
	reflect.TypeFor[link.DiskDamage]():            "DiskDamageOfLink",
	reflect.TypeFor[link.DiskFault]():             "DiskFaultOfLink",
	reflect.TypeFor[link.DiskHealth]():            "DiskHealthOfLink",
	reflect.TypeFor[link.Dump]():                  "DumpOfLink",
	reflect.TypeFor[link.Export]():                "ExportOfLink",
	reflect.TypeFor[link.Fact]():                  "FactOfLink",
	reflect.TypeFor[link.Freeze]():                "FreezeOfLink",
	reflect.TypeFor[link.Histogram]():             "HistogramOfLink",
	reflect.TypeFor[link.Link]():                  "LinkOfLink",
	reflect.TypeFor[link.LinkFault]():             "LinkFaultOfLink",
	reflect.TypeFor[link.Lockstep]():              "LockstepOfLink",
	reflect.TypeFor[link.Memory]():                "MemoryOfLink",
	reflect.TypeFor[link.Plugging]():              "PluggingOfLink",
	reflect.TypeFor[link.ProcessFault]():          "ProcessFaultOfLink",
	reflect.TypeFor[link.SecondCopy]():            "SecondCopyOfLink",
	reflect.TypeFor[link.Sent]():                  "SentOfLink",
	reflect.TypeFor[link.Status]():                "StatusOfLink",
	reflect.TypeFor[link.Summary]():               "SummaryOfLink",
	reflect.TypeFor[link.SwitchFrames]():          "SwitchFramesOfLink",
	reflect.TypeFor[link.Sync]():                  "SyncOfLink",
	reflect.TypeFor[link.Traffic]():               "TrafficOfLink",
	reflect.TypeFor[maintenance.Fate]():           "FateOfMaintenance",
	reflect.TypeFor[maintenanceplan.Window]():     "WindowOfMaintenanceplan",
	reflect.TypeFor[move.Status]():                "StatusOfMove",
	reflect.TypeFor[pact.Assignment]():            "AssignmentOfPact",
	reflect.TypeFor[pact.CDROM]():                 "CDROMOfPact",
	reflect.TypeFor[pact.CPUSpec]():               "CPUSpecOfPact",
	reflect.TypeFor[pact.CardChange]():            "CardChangeOfPact",
	reflect.TypeFor[pact.Claim]():                 "ClaimOfPact",
	reflect.TypeFor[pact.CleanStop]():             "CleanStopOfPact",
	reflect.TypeFor[pact.Disc]():                  "DiscOfPact",
	reflect.TypeFor[pact.DiskCopy]():              "DiskCopyOfPact",
	reflect.TypeFor[pact.DiskSpec]():              "DiskSpecOfPact",
	reflect.TypeFor[pact.Hardware]():              "HardwareOfPact",
	reflect.TypeFor[pact.Identity]():              "IdentityOfPact",
	reflect.TypeFor[pact.LostImage]():             "LostImageOfPact",
	reflect.TypeFor[pact.NICChange]():             "NICChangeOfPact",
	reflect.TypeFor[pact.NetSpec]():               "NetSpecOfPact",
	reflect.TypeFor[pact.Out]():                   "OutOfPact",
	reflect.TypeFor[pact.Party]():                 "PartyOfPact",
	reflect.TypeFor[pact.Plugging]():              "PluggingOfPact",
	reflect.TypeFor[pact.Restored]():              "RestoredOfPact",
	reflect.TypeFor[pact.Spec]():                  "SpecOfPact",
	reflect.TypeFor[pact.Suspension]():            "SuspensionOfPact",
	reflect.TypeFor[pact.Trust]():                 "TrustOfPact",
	reflect.TypeFor[pki.CopyProof]():              "CopyProofOfPki",
	reflect.TypeFor[placement.Breach]():           "BreachOfPlacement",
	reflect.TypeFor[placement.Forecast]():         "ForecastOfPlacement",
	reflect.TypeFor[placement.Loss]():             "LossOfPlacement",
	reflect.TypeFor[placement.Purchase]():         "PurchaseOfPlacement",
	reflect.TypeFor[placement.Rule]():             "RuleOfPlacement",
	reflect.TypeFor[placement.Step]():             "StepOfPlacement",
	reflect.TypeFor[readiness.Cluster]():          "ClusterOfReadiness",
	reflect.TypeFor[readiness.Guest]():            "GuestOfReadiness",
	reflect.TypeFor[readiness.Host]():             "HostOfReadiness",
	reflect.TypeFor[readiness.Loss]():             "LossOfReadiness",
	reflect.TypeFor[restorepoint.Hardware]():      "HardwareOfRestorepoint",
	reflect.TypeFor[restorepoint.Point]():         "PointOfRestorepoint",
	reflect.TypeFor[retention.Hold]():             "HoldOfRetention",
	reflect.TypeFor[review.Line]():                "LineOfReview",
	reflect.TypeFor[review.Review]():              "ReviewOfReview",
	reflect.TypeFor[site.Copy]():                  "CopyOfSite",
	reflect.TypeFor[site.From]():                  "FromOfSite",
	reflect.TypeFor[site.Status]():                "StatusOfSite",
	reflect.TypeFor[site.Taken]():                 "TakenOfSite",
	reflect.TypeFor[site.To]():                    "ToOfSite",
	reflect.TypeFor[sites.Answer]():               "AnswerOfSites",
	reflect.TypeFor[sites.Greeting]():             "GreetingOfSites",
	reflect.TypeFor[snapshotplan.Plan]():          "PlanOfSnapshotplan",
	reflect.TypeFor[snapshotplan.Status]():        "StatusOfSnapshotplan",
}
