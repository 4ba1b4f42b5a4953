package alarms

// Codes of alarms. They are stable.
const (
	GuestDown         = "guest-down"          // a guest that should run does not
	GuestCrashed      = "guest-crashed"       // a guest is paused after a crash, or crashes at every boot
	GuestDegraded     = "guest-degraded"      // the subject is a resource of the guest that hangs or is slow
	GuestHalted       = "guest-halted"        // a guest has stopped without being told to
	GuestUnknown      = "guest-unknown"       // the queried member cannot determine whether the guest runs
	GuestNotProtected = "guest-not-protected" // the loss of its host would take the guest down
	GuestOneCopy      = "guest-one-copy"      // a stopped guest has current disks on only one of its hosts
	GuestSingleHost   = "guest-alone"         // likewise, because it was configured with one host

	ReserveLow = "reserve-short" // losing one more host would leave no capacity for new copies
	RuleBroken = "rule-broken"   // a pool guest's placement violates its rule

	ObjectiveMissed = "objective-missed"  // a guest was unprotected for too long this month
	ObjectiveAtRisk = "objective-at-risk" // the objective is nearly missed

	BackupOverdue   = "backup-overdue"   // a guest's scheduled backup is overdue
	BackupFailed    = "backup-failed"    // attempts keep failing
	BackupHost      = "backup-host"      // the host that the plan is pinned to has no copy of the guest
	BackupSpace     = "backup-space"     // the target is nearly full
	BackupUndeleted = "backup-undeleted" // old backups cannot be deleted

	RestorePointUnreadable = "restore-point-unreadable" // its storage returns errors
	RestorePointDamaged    = "restore-point-damaged"    // a backup, snapshot or site copy has failed verification
	RestorePointMissing    = "restore-point-missing"    // backups or site copies have disappeared
	RetentionHold          = "retention-hold"           // no restore point is deleted, so storage fills up
	RetentionReduced       = "retention-reduced"        // a retention was shortened or a hold released

	SnapshotMissed   = "snapshot-missed" // a scheduled snapshot was not taken
	SnapshotSpaceLow = "snapshots-fill"  // a host has little space left for snapshots

	StorageUnavailable = "storage-unavailable" // a directory under [storage] is not mounted, hangs, or is another storage's
	DiskReplaced       = "disk-replaced"       // a disk file is missing, or not the copy that its host last used
	DiskMisplaced      = "disk-misplaced"      // a host has missed a disk move, or a disk is outside all configured storage
	VolumesUnowned     = "volumes-unowned"     // a storage has files that no guest or snapshot owns

	SiteCopyOld   = "site-copy-old"       // a guest's newest complete copy at the second site is too old, or missing
	SiteBehind    = "site-standby-behind" // a guest's standby disks at the second site miss its RPO, or are not updated
	SiteNotReady  = "site-not-ready"      // a site failover could not start a guest
	SiteUntested  = "site-test-failed"    // a scheduled site test has not passed
	SiteTakenOver = "site-taken-over"     // the second site runs this cluster's guests
	SiteUnchecked = "site-unchecked"      // guests booted without a reply from the second site
	DrillOverdue  = "drill-overdue"       // a scheduled drill has not passed

	NoQuorum          = "no-majority"      // Raft cannot commit
	NoSpareVoter      = "no-spare-voter"   // losing one more voter would lose the quorum
	NoWitness         = "no-witness"       //
	VoterSilent       = "voter-silent"     //
	StandbySilent     = "standby-silent"   // a standby voter is not responding
	MembersNotFound   = "members-not-met"  // some members have not been found since the daemon started
	MemberCloned      = "member-copied"    // a machine runs twice
	VersionsDiffer    = "versions-differ"  //
	ClockDiffers      = "clock-differs"    //
	HostShuttingDown  = "host-ends"        // a host is shutting down
	HostQuarantined   = "host-kept-out"    // a host has failed repeatedly
	HostInMaintenance = "host-maintained"  // a host is in maintenance
	MaintenanceLate   = "host-not-freed"   // a host's maintenance has not started on time
	FenceFailed       = "fence-failed"     // a lost host may still be on
	FenceSilent       = "fence-silent"     // a fence device is not responding
	WatchdogFailed    = "watchdog-failed"  //
	HostIncompatible  = "host-unfit"       // a host can no longer run a guest
	HostOther         = "host-troubled"    // a condition for which only a newer version has a code
	FilesWritable     = "files-open"       // other users can write to files that give control of the host
	PartlyConfined    = "partly-confined"  // a guest's process is not fully sandboxed
	EncryptionKey     = "encryption-key"   // a host lacks a key
	BootFileRejected  = "boot-file-barred" // a guest could not be restarted on a host

	CertificateExpiring = "certificate-ends" //
	APICertificate      = "api-certificate"  // the site's certificate for api_address
	CAExpiring          = "ca-ends"          //
	KeyNotCopied        = "key-not-copied"   // the CA key has no backup copy
	KeyMissing          = "key-missing"      // no member has the CA key
	TokenExpiring       = "token-ends"       // the subject is the user
	TokenExpired        = "token-ended"      //

	LinkDown            = "link-down"    // a replication link
	LinkBad             = "link-bad"     //
	PathMTU             = "way-narrow"   // large packets are dropped on the path to a member
	NetLost             = "net-lost"     // a host has lost a guest network
	VLANMissing         = "vlan-missing" // test frames on a guest network do not pass between hosts
	DuplicateIP         = "duplicate-ip" // guests in one network use the same IP address
	NetWarning          = "net-warning"  //
	NICLost             = "card-lost"    // a guest's NIC has no connectivity
	NICWarning          = "card-warns"   //
	SwitchControlFrames = "switch-talk"  // a guest sends frames that may make a switch disable the port

	RAIDDegraded = "raid-degraded" // a software RAID array lacks a disk
	BondDegraded = "bond-degraded" // a bond lacks a NIC or a link

	DiskSuspect        = "disk-suspect"     // reads have failed
	DiskDamaged        = "disk-damaged"     // data could not be repaired
	DiskSlow           = "disk-slow"        //
	SpaceLow           = "room-short"       // a file system is full, or soon will be
	StateSpaceLow      = "state-room-short" // the file system of a state directory
	GuestWaitsForSpace = "guest-waits"      // a guest is waiting for disk space
	MemoryUnsafe       = "memory-unsafe"    // guest memory could be swapped, or silently zeroed
	MemoryLow          = "memory-short"     //
	HostBusy           = "host-busy"        // a host's CPUs or memory are nearly exhausted
	FileDescriptorsLow = "files-short"      // file descriptors are running out

	EventLogStopped = "event-log-stopped" // the event log cannot be written
	EventLogChanged = "event-log-changed" //
	EventLogTaken   = "event-log-taken"   //
	LogLost         = "log-lost"          // a daemon's or a process's own log

	LogRewritten = "log-rewritten" // the subject is a member whose log contradicts what it has signed
	LogWithheld  = "log-withheld"  // the subject is a member that presents no log head
	LogUnsealed  = "log-unsealed"  // a member cannot seal or copy logs, or its own are not cosigned
	HeadsUnsent  = "heads-unsent"  // log heads do not reach an external recipient

	ReviewOverdue = "review-overdue" // the event log was not reviewed in time

	ReceiverLost = "receiver-lost" // the subject is an unreachable alert receiver

	CollectorLags = "collector-lags" // the subject is a collector that lacks events
)

// kind is what all alarms of a code have in common.
type kind struct {
	severity Severity
	manual   string // anchor in docs/troubleshooting.md
}

// kinds has an entry for every code. A condition is critical if it takes a guest down, or would at the next fault.
var kinds = map[string]kind{
	GuestDown:         {Critical, "a-guest-is-down"},
	GuestCrashed:      {Critical, "a-guest-has-crashed"},
	GuestDegraded:     {Critical, "a-guest-is-degraded"},
	GuestHalted:       {Critical, "a-guest-stopped"},
	GuestUnknown:      {Critical, "a-guest-is-down"},
	GuestNotProtected: {Critical, "a-guest-is-not-protected"},
	GuestOneCopy:      {Warning, "a-stopped-guest-has-one-copy"},
	GuestSingleHost:   {Warning, "a-guest-has-no-second-host"},

	ReserveLow: {Warning, "no-further-host-could-be-lost"},
	RuleBroken: {Warning, "a-guests-rule-is-not-kept"},

	ObjectiveMissed: {Warning, "a-guest-was-unprotected-for-too-long"},
	ObjectiveAtRisk: {Warning, "a-guest-was-unprotected-for-too-long"},

	BackupOverdue:   {Warning, "a-backup-is-overdue-or-fails"},
	BackupFailed:    {Warning, "a-backup-is-overdue-or-fails"},
	BackupHost:      {Warning, "a-backup-plans-host-has-no-copy"},
	BackupSpace:     {Warning, "a-backup-is-overdue-or-fails"},
	BackupUndeleted: {Warning, "a-backup-is-overdue-or-fails"},

	RestorePointUnreadable: {Warning, "a-restore-point-is-unreadable"},
	RestorePointDamaged:    {Warning, "a-restore-point-is-damaged"},
	RestorePointMissing:    {Warning, "a-restore-point-is-missing"},
	RetentionHold:          {Warning, "retention-is-on-hold-or-was-reduced"},
	RetentionReduced:       {Warning, "retention-is-on-hold-or-was-reduced"},

	SnapshotMissed:   {Warning, "a-scheduled-snapshot-is-not-made"},
	SnapshotSpaceLow: {Warning, "snapshots-fill-a-host"},

	StorageUnavailable: {Critical, "storage-is-unavailable"},
	DiskReplaced:       {Critical, "a-disk-file-was-replaced"},
	DiskMisplaced:      {Warning, "a-disk-is-on-the-wrong-storage"},
	VolumesUnowned:     {Warning, "a-storage-has-unowned-volumes"},

	SiteCopyOld:   {Warning, "a-copy-at-another-site-is-too-old"},
	SiteBehind:    {Warning, "standby-disks-are-behind"},
	SiteNotReady:  {Warning, "a-guest-could-not-start-at-the-recovery-site"},
	SiteUntested:  {Warning, "a-site-test-has-not-passed"},
	SiteTakenOver: {Critical, "another-site-has-taken-over"},
	SiteUnchecked: {Critical, "guests-booted-without-a-reply-from-the-other-site"},
	DrillOverdue:  {Warning, "a-drill-is-overdue"},

	NoQuorum:          {Critical, "no-majority-of-the-voters"},
	NoSpareVoter:      {Warning, "the-next-loss-of-a-voter-leaves-no-majority"},
	NoWitness:         {Warning, "the-cluster-has-no-witness"},
	VoterSilent:       {Warning, "a-voter-does-not-answer"},
	StandbySilent:     {Warning, "a-voter-does-not-answer"},
	MembersNotFound:   {Critical, "members-are-not-found"},
	MemberCloned:      {Critical, "a-member-was-copied"},
	VersionsDiffer:    {Warning, "members-run-different-versions"},
	ClockDiffers:      {Warning, "a-clock-is-wrong"},
	HostShuttingDown:  {Warning, "a-host-shuts-down"},
	HostQuarantined:   {Warning, "a-host-is-kept-out"},
	HostInMaintenance: {Warning, "a-host-is-in-maintenance"},
	MaintenanceLate:   {Warning, "planned-maintenance-has-not-begun"},
	FenceFailed:       {Critical, "a-host-could-not-be-fenced"},
	FenceSilent:       {Warning, "a-host-could-not-be-fenced"},
	WatchdogFailed:    {Warning, "a-host-could-not-be-fenced"},
	HostIncompatible:  {Warning, "a-host-can-no-longer-run-a-guest"},
	HostOther:         {Warning, "the-cluster"},
	FilesWritable:     {Warning, "others-may-write-to-polluxs-files"},
	PartlyConfined:    {Warning, "a-guests-process-is-confined-only-in-part"},
	EncryptionKey:     {Critical, "an-encryption-key-is-missing"},
	BootFileRejected:  {Warning, "a-guest-could-not-start-again"},

	CertificateExpiring: {Warning, "a-certificate-or-key-needs-attention"},
	APICertificate:      {Warning, "a-certificate-or-key-needs-attention"},
	CAExpiring:          {Warning, "a-certificate-or-key-needs-attention"},
	KeyNotCopied:        {Warning, "a-certificate-or-key-needs-attention"},
	KeyMissing:          {Warning, "a-certificate-or-key-needs-attention"},
	TokenExpiring:       {Warning, "a-certificate-or-key-needs-attention"},
	TokenExpired:        {Warning, "a-certificate-or-key-needs-attention"},

	LinkDown:            {Warning, "a-link-is-down"},
	LinkBad:             {Warning, "a-link-drops-large-packets"},
	PathMTU:             {Warning, "the-path-to-a-member-drops-large-packets"},
	NetLost:             {Critical, "a-host-has-lost-the-guests-network"},
	VLANMissing:         {Critical, "a-vlan-is-missing"},
	DuplicateIP:         {Critical, "guests-have-the-same-ip-address"},
	NetWarning:          {Warning, "a-guest-has-no-network"},
	NICLost:             {Critical, "a-guest-has-no-network"},
	NICWarning:          {Warning, "a-guest-has-no-network"},
	SwitchControlFrames: {Warning, "a-guest-sends-spanning-tree-frames"},

	RAIDDegraded: {Warning, "a-raid-array-is-degraded"},
	BondDegraded: {Warning, "a-bond-is-degraded"},

	DiskSuspect:        {Warning, "a-disk-is-suspect"},
	DiskDamaged:        {Critical, "disk-data-is-damaged"},
	DiskSlow:           {Warning, "a-disk-is-slow"},
	SpaceLow:           {Warning, "a-file-system-is-about-to-be-full"},
	StateSpaceLow:      {Critical, "state_dir-is-full"},
	GuestWaitsForSpace: {Critical, "a-guest-waits-for-room"},
	MemoryUnsafe:       {Critical, "guest-memory-is-not-safe"},
	MemoryLow:          {Critical, "memory-runs-out"},
	HostBusy:           {Warning, "a-host-is-nearly-full"},
	FileDescriptorsLow: {Critical, "file-descriptors-run-out"},

	EventLogStopped: {Warning, "the-event-log-cannot-be-written"},
	EventLogChanged: {Warning, "the-event-log-was-changed"},
	EventLogTaken:   {Warning, "the-event-log-was-taken-away"},
	LogLost:         {Warning, "a-daemons-log-is-not-kept"},

	LogRewritten: {Warning, "a-member-has-rewritten-its-log"},
	LogWithheld:  {Warning, "a-log-is-not-sealed"},
	LogUnsealed:  {Warning, "a-log-is-not-sealed"},
	HeadsUnsent:  {Warning, "a-log-is-not-sealed"},

	ReviewOverdue: {Warning, "a-review-of-the-events-is-overdue"},

	ReceiverLost: {Warning, "alerts-do-not-reach-a-receiver"},

	CollectorLags: {Warning, "a-collector-lacks-events"},
}

// Manuals returns the manual page and anchor for each code.
func Manuals() map[string]string {
	all := map[string]string{}
	for code, k := range kinds {
		all[code] = manualPage + k.manual
	}
	return all
}

const manualPage = "troubleshooting.md#"
