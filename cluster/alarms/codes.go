package alarms

// Codes of alarms. They are stable.
const (
	GuestDown         = "guest-down"          // a guest that should run does not
	GuestCrashed      = "guest-crashed"       // a guest is paused after a crash, or crashes at every boot
	GuestDegraded     = "guest-degraded"      // the subject is a resource of the guest that hangs or is slow
	GuestHalted       = "guest-halted"        // a guest has stopped without being told to
	GuestUnknown      = "guest-unknown"       // the queried member cannot determine whether the guest runs
	GuestNotProtected = "guest-not-protected" // the loss of its host would take the guest down
	GuestAlone        = "guest-alone"         // likewise, because it was configured with one host

	ReserveShort = "reserve-short" // losing one more host would leave no capacity for new copies
	RuleBroken   = "rule-broken"   // a pool guest's placement violates its rule

	ObjectiveMissed = "objective-missed"  // a guest was unprotected for too long this month
	ObjectiveAtRisk = "objective-at-risk" // the objective is nearly missed

	BackupOverdue   = "backup-overdue"   // a guest's scheduled backup is overdue
	BackupFailed    = "backup-failed"    // attempts keep failing
	BackupHost      = "backup-host"      // the host that the plan is pinned to has no copy of the guest
	BackupUndeleted = "backup-undeleted" // old backups cannot be deleted

	RestorePointUnreadable = "restore-point-unreadable" // its storage returns errors
	RestorePointDamaged    = "restore-point-damaged"    // a backup, snapshot or site copy has failed verification
	RestorePointMissing    = "restore-point-missing"    // backups or site copies have disappeared
	RetentionHold          = "retention-hold"           // no restore point is deleted, so storage fills up
	RetentionReduced       = "retention-reduced"        // a retention was shortened or a hold released

	SnapshotMissed = "snapshot-missed" // a scheduled snapshot was not taken
	SnapshotsFill  = "snapshots-fill"  // a host has little space left for snapshots

	StorageUnavailable = "storage-unavailable" // a directory under [storage] is not mounted, hangs, or is another storage's
	DiskReplaced       = "disk-replaced"       // a disk file is missing, or not the copy that its host last used
	DiskMisplaced      = "disk-misplaced"      // a host has missed a disk move, or a disk is outside all configured storage
	VolumesUnowned     = "volumes-unowned"     // a storage has files that no guest or snapshot owns

	SiteCopyOld   = "site-copy-old"   // a guest's newest complete copy at the second site is too old, or missing
	SiteTakenOver = "site-taken-over" // the second site runs this cluster's guests
	SiteUnchecked = "site-unchecked"  // guests booted without a reply from the second site
	DrillOverdue  = "drill-overdue"   // a scheduled drill has not passed

	NoMajority     = "no-majority"      // Raft cannot commit
	NoSpareVoter   = "no-spare-voter"   // losing one more voter would lose the quorum
	NoWitness      = "no-witness"       //
	VoterSilent    = "voter-silent"     //
	StandbySilent  = "standby-silent"   // a standby voter is not responding
	MembersNotMet  = "members-not-met"  // some members have not been found since the daemon started
	MemberCopied   = "member-copied"    // a machine runs twice
	VersionsDiffer = "versions-differ"  //
	ClockDiffers   = "clock-differs"    //
	HostEnds       = "host-ends"        // a host is shutting down
	HostKeptOut    = "host-kept-out"    // a host has failed repeatedly
	HostMaintained = "host-maintained"  // a host is in maintenance
	HostNotFreed   = "host-not-freed"   // a host's maintenance has not started on time
	FenceFailed    = "fence-failed"     // a lost host may still be on
	FenceSilent    = "fence-silent"     // a fence device is not responding
	WatchdogFailed = "watchdog-failed"  //
	HostUnfit      = "host-unfit"       // a host can no longer run a guest
	HostTroubled   = "host-troubled"    // a condition for which only a newer version has a code
	FilesOpen      = "files-open"       // other users can write to files that give control of the host
	PartlyConfined = "partly-confined"  // a guest's process is not fully sandboxed
	EncryptionKey  = "encryption-key"   // a host lacks a key
	BootFileBarred = "boot-file-barred" // a guest could not be restarted on a host

	CertificateEnds = "certificate-ends" //
	APICertificate  = "api-certificate"  // the site's certificate for api_address
	CAEnds          = "ca-ends"          //
	KeyNotCopied    = "key-not-copied"   // the CA key has no backup copy
	KeyMissing      = "key-missing"      // no member has the CA key
	TokenEnds       = "token-ends"       // the subject is the user
	TokenEnded      = "token-ended"      //

	LinkDown    = "link-down"    // a replication link
	LinkBad     = "link-bad"     //
	WayNarrow   = "way-narrow"   // large packets are dropped on the path to a member
	NetLost     = "net-lost"     // a host has lost a guest network
	VLANMissing = "vlan-missing" // test frames on a guest network do not pass between hosts
	DuplicateIP = "duplicate-ip" // guests in one network use the same IP address
	NetWarning  = "net-warning"  //
	CardLost    = "card-lost"    // a guest's NIC has no connectivity
	CardWarns   = "card-warns"   //
	SwitchTalk  = "switch-talk"  // a guest sends frames that may make a switch disable the port

	RAIDDegraded = "raid-degraded" // a software RAID array lacks a disk
	BondDegraded = "bond-degraded" // a bond lacks a NIC or a link

	DiskSuspect    = "disk-suspect"     // reads have failed
	DiskDamaged    = "disk-damaged"     // data could not be repaired
	DiskSlow       = "disk-slow"        //
	RoomShort      = "room-short"       // a file system is full, or soon will be
	StateRoomShort = "state-room-short" // the file system of a state directory
	GuestWaits     = "guest-waits"      // a guest is waiting for disk space
	MemoryUnsafe   = "memory-unsafe"    // guest memory could be swapped, or silently zeroed
	MemoryShort    = "memory-short"     //
	HostBusy       = "host-busy"        // a host's CPUs or memory are nearly exhausted
	FilesShort     = "files-short"      // file descriptors are running out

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
	GuestDown:         {Act, "a-guest-is-down"},
	GuestCrashed:      {Act, "a-guest-has-crashed"},
	GuestDegraded:     {Act, "a-guest-is-degraded"},
	GuestHalted:       {Act, "a-guest-stopped"},
	GuestUnknown:      {Act, "a-guest-is-down"},
	GuestNotProtected: {Act, "a-guest-is-not-protected"},
	GuestAlone:        {Careful, "a-guest-has-no-second-host"},

	ReserveShort: {Careful, "no-further-host-could-be-lost"},
	RuleBroken:   {Careful, "a-guests-rule-is-not-kept"},

	ObjectiveMissed: {Careful, "a-guest-was-unprotected-for-too-long"},
	ObjectiveAtRisk: {Careful, "a-guest-was-unprotected-for-too-long"},

	BackupOverdue:   {Careful, "a-backup-is-overdue-or-fails"},
	BackupFailed:    {Careful, "a-backup-is-overdue-or-fails"},
	BackupHost:      {Careful, "a-backup-plans-host-has-no-copy"},
	BackupUndeleted: {Careful, "a-backup-is-overdue-or-fails"},

	RestorePointUnreadable: {Careful, "a-restore-point-is-unreadable"},
	RestorePointDamaged:    {Careful, "a-restore-point-is-damaged"},
	RestorePointMissing:    {Careful, "a-restore-point-is-missing"},
	RetentionHold:          {Careful, "retention-is-on-hold-or-was-reduced"},
	RetentionReduced:       {Careful, "retention-is-on-hold-or-was-reduced"},

	SnapshotMissed: {Careful, "a-scheduled-snapshot-is-not-made"},
	SnapshotsFill:  {Careful, "snapshots-fill-a-host"},

	StorageUnavailable: {Act, "storage-is-unavailable"},
	DiskReplaced:       {Act, "a-disk-file-was-replaced"},
	DiskMisplaced:      {Careful, "a-disk-is-on-the-wrong-storage"},
	VolumesUnowned:     {Careful, "a-storage-has-unowned-volumes"},

	SiteCopyOld:   {Careful, "a-copy-at-another-site-is-too-old"},
	SiteTakenOver: {Act, "another-site-has-taken-over"},
	SiteUnchecked: {Act, "guests-booted-without-a-reply-from-the-other-site"},
	DrillOverdue:  {Careful, "a-drill-is-overdue"},

	NoMajority:     {Act, "no-majority-of-the-voters"},
	NoSpareVoter:   {Careful, "the-next-loss-of-a-voter-leaves-no-majority"},
	NoWitness:      {Careful, "the-cluster-has-no-witness"},
	VoterSilent:    {Careful, "a-voter-does-not-answer"},
	StandbySilent:  {Careful, "a-voter-does-not-answer"},
	MembersNotMet:  {Act, "members-are-not-found"},
	MemberCopied:   {Act, "a-member-was-copied"},
	VersionsDiffer: {Careful, "members-run-different-versions"},
	ClockDiffers:   {Careful, "a-clock-is-wrong"},
	HostEnds:       {Careful, "a-host-shuts-down"},
	HostKeptOut:    {Careful, "a-host-is-kept-out"},
	HostMaintained: {Careful, "a-host-is-in-maintenance"},
	HostNotFreed:   {Careful, "planned-maintenance-has-not-begun"},
	FenceFailed:    {Act, "a-host-could-not-be-fenced"},
	FenceSilent:    {Careful, "a-host-could-not-be-fenced"},
	WatchdogFailed: {Careful, "a-host-could-not-be-fenced"},
	HostUnfit:      {Careful, "a-host-can-no-longer-run-a-guest"},
	HostTroubled:   {Careful, "the-cluster"},
	FilesOpen:      {Careful, "others-may-write-to-polluxs-files"},
	PartlyConfined: {Careful, "a-guests-process-is-confined-only-in-part"},
	EncryptionKey:  {Act, "an-encryption-key-is-missing"},
	BootFileBarred: {Careful, "a-guest-could-not-start-again"},

	CertificateEnds: {Careful, "a-certificate-or-key-needs-attention"},
	APICertificate:  {Careful, "a-certificate-or-key-needs-attention"},
	CAEnds:          {Careful, "a-certificate-or-key-needs-attention"},
	KeyNotCopied:    {Careful, "a-certificate-or-key-needs-attention"},
	KeyMissing:      {Careful, "a-certificate-or-key-needs-attention"},
	TokenEnds:       {Careful, "a-certificate-or-key-needs-attention"},
	TokenEnded:      {Careful, "a-certificate-or-key-needs-attention"},

	LinkDown:    {Careful, "a-link-is-down"},
	LinkBad:     {Careful, "a-link-drops-large-packets"},
	WayNarrow:   {Careful, "the-path-to-a-member-drops-large-packets"},
	NetLost:     {Act, "a-host-has-lost-the-guests-network"},
	VLANMissing: {Act, "a-vlan-is-missing"},
	DuplicateIP: {Act, "guests-have-the-same-ip-address"},
	NetWarning:  {Careful, "a-guest-has-no-network"},
	CardLost:    {Act, "a-guest-has-no-network"},
	CardWarns:   {Careful, "a-guest-has-no-network"},
	SwitchTalk:  {Careful, "a-guest-sends-spanning-tree-frames"},

	RAIDDegraded: {Careful, "a-raid-array-is-degraded"},
	BondDegraded: {Careful, "a-bond-is-degraded"},

	DiskSuspect:    {Careful, "a-disk-is-suspect"},
	DiskDamaged:    {Act, "disk-data-is-damaged"},
	DiskSlow:       {Careful, "a-disk-is-slow"},
	RoomShort:      {Careful, "a-file-system-is-about-to-be-full"},
	StateRoomShort: {Act, "state_dir-is-full"},
	GuestWaits:     {Act, "a-guest-waits-for-room"},
	MemoryUnsafe:   {Act, "guest-memory-is-not-safe"},
	MemoryShort:    {Act, "memory-runs-out"},
	HostBusy:       {Careful, "a-host-is-nearly-full"},
	FilesShort:     {Act, "file-descriptors-run-out"},

	EventLogStopped: {Careful, "the-event-log-cannot-be-written"},
	EventLogChanged: {Careful, "the-event-log-was-changed"},
	EventLogTaken:   {Careful, "the-event-log-was-taken-away"},
	LogLost:         {Careful, "a-daemons-log-is-not-kept"},

	LogRewritten: {Careful, "a-member-has-rewritten-its-log"},
	LogWithheld:  {Careful, "a-log-is-not-sealed"},
	LogUnsealed:  {Careful, "a-log-is-not-sealed"},
	HeadsUnsent:  {Careful, "a-log-is-not-sealed"},

	ReviewOverdue: {Careful, "a-review-of-the-events-is-overdue"},

	ReceiverLost: {Careful, "alerts-do-not-reach-a-receiver"},

	CollectorLags: {Careful, "a-collector-lacks-events"},
}

// Manuals returns the manual page and anchor for each code.
func Manuals() map[string]string {
	all := map[string]string{}
	for code, k := range kinds {
		all[code] = page + k.manual
	}
	return all
}

const page = "troubleshooting.md#"
