package alarms

// Codes of alarms. They are stable.
const (
	GuestDown         = "guest-down"          // nobody runs a guest that should run
	GuestCrashed      = "guest-crashed"       // a guest is paused after a crash, or crashes at every boot
	GuestDegraded     = "guest-degraded"      // the subject is a part under the guest that hangs or is slow
	GuestHalted       = "guest-halted"        // a guest has stopped without an order
	GuestUnknown      = "guest-unknown"       // the asked member can't say whether the guest runs
	GuestNotProtected = "guest-not-protected" // the loss of its host would take the guest down
	GuestAlone        = "guest-alone"         // the same, because it has no second host: somebody wanted it so

	ReserveShort = "reserve-short" // after the loss of one more host there would be no room for new copies
	RuleBroken   = "rule-broken"   // a guest of the pool is where its rule does not want it

	ObjectiveMissed = "objective-missed"  // it was without protection for too long in this month
	ObjectiveAtRisk = "objective-at-risk" // nearly so

	BackupOverdue   = "backup-overdue"   // a guest with a plan has no good backup of its last time
	BackupFailed    = "backup-failed"    // attempts keep failing
	BackupHost      = "backup-host"      // the host that the plan is pinned to has no copy of the guest
	BackupUndeleted = "backup-undeleted" // old ones can't be deleted

	RestorePointUnreadable = "restore-point-unreadable" // its storage returns errors
	RestorePointDamaged    = "restore-point-damaged"    // a backup, snapshot or site copy has failed verification
	RestorePointMissing    = "restore-point-missing"    // backups or site copies have disappeared
	RetentionHold          = "retention-hold"           // no restore point is deleted, so storage fills up
	RetentionReduced       = "retention-reduced"        // somebody has shortened a retention or released a hold

	SnapshotMissed = "snapshot-missed" // a guest's schedule does not bring one
	SnapshotsFill  = "snapshots-fill"  // a host has little room left for them

	StorageUnavailable = "storage-unavailable" // a directory under [storage] is not mounted, hangs, or is another storage's
	DiskReplaced       = "disk-replaced"       // a disk file is missing, or not the copy that its host last used
	DiskMisplaced      = "disk-misplaced"      // a host has missed a disk move, or a disk is outside all configured storage
	VolumesUnowned     = "volumes-unowned"     // a storage has files that no guest or snapshot owns

	SiteCopyOld   = "site-copy-old"   // the newest whole copy of a guest at the second site is too old, or there is none
	SiteTakenOver = "site-taken-over" // the second site runs this cluster's guests
	SiteUnchecked = "site-unchecked"  // guests booted without a reply from the second site
	DrillOverdue  = "drill-overdue"   // a drill of its plan has not passed

	NoMajority     = "no-majority"      // nothing can be decided
	NoSpareVoter   = "no-spare-voter"   // after the next loss of a voter nothing can be decided
	NoWitness      = "no-witness"       //
	VoterSilent    = "voter-silent"     //
	StandbySilent  = "standby-silent"   // who stands by to vote does not answer
	MembersNotMet  = "members-not-met"  // some have not been found since the start of a daemon
	MemberCopied   = "member-copied"    // a machine runs twice
	VersionsDiffer = "versions-differ"  //
	ClockDiffers   = "clock-differs"    //
	HostEnds       = "host-ends"        // a host shuts down
	HostKeptOut    = "host-kept-out"    // a host has failed again and again
	HostMaintained = "host-maintained"  // guests keep away from it for planned work
	HostNotFreed   = "host-not-freed"   // its maintenance has not begun on time
	FenceFailed    = "fence-failed"     // a lost host may still be on
	FenceSilent    = "fence-silent"     // a fence device does not answer
	WatchdogFailed = "watchdog-failed"  //
	HostUnfit      = "host-unfit"       // a host can't run a guest any more
	HostTroubled   = "host-troubled"    // something that only a later version has a code for
	FilesOpen      = "files-open"       // others may write to files that give them the host
	PartlyConfined = "partly-confined"  // a guest's process is not shut in completely
	EncryptionKey  = "encryption-key"   // a host lacks one
	BootFileBarred = "boot-file-barred" // a guest could not start on a host again

	CertificateEnds = "certificate-ends" //
	APICertificate  = "api-certificate"  // the site's own for api_address
	CAEnds          = "ca-ends"          //
	KeyNotCopied    = "key-not-copied"   // the CA's key exists once
	KeyMissing      = "key-missing"      // no machine has the CA's key
	TokenEnds       = "token-ends"       // the subject is the user
	TokenEnded      = "token-ended"      //

	LinkDown    = "link-down"    // a replication link
	LinkBad     = "link-bad"     //
	WayNarrow   = "way-narrow"   // large packets vanish on the way to a member
	NetLost     = "net-lost"     // a host has lost a network of its guests
	VLANMissing = "vlan-missing" // test frames in a network of guests do not pass between hosts
	DuplicateIP = "duplicate-ip" // guests in one network use the same IP address
	NetWarning  = "net-warning"  //
	CardLost    = "card-lost"    // a guest reaches nobody by a network card
	CardWarns   = "card-warns"   //
	SwitchTalk  = "switch-talk"  // a guest sends frames that may close a switch's port

	RAIDDegraded = "raid-degraded" // a software RAID array lacks a disk
	BondDegraded = "bond-degraded" // a bond lacks a NIC or a link

	DiskSuspect    = "disk-suspect"     // reads have failed
	DiskDamaged    = "disk-damaged"     // data could not be repaired
	DiskSlow       = "disk-slow"        //
	RoomShort      = "room-short"       // a file system is full, or soon will be
	StateRoomShort = "state-room-short" // the one of a state directory
	GuestWaits     = "guest-waits"      // for room on its disks
	MemoryUnsafe   = "memory-unsafe"    // guest memory could be swapped, or silently zeroed
	MemoryShort    = "memory-short"     //
	HostBusy       = "host-busy"        // its processors or its memory are nearly all in use
	FilesShort     = "files-short"      // file descriptors run out

	EventLogStopped = "event-log-stopped" // it can't be written
	EventLogChanged = "event-log-changed" //
	EventLogTaken   = "event-log-taken"   //
	LogLost         = "log-lost"          // a daemon's or a process's own log

	LogRewritten = "log-rewritten" // the subject is a member that has not kept to what it had signed
	LogWithheld  = "log-withheld"  // or one that shows no head
	LogUnsealed  = "log-unsealed"  // a member can't seal or copy logs, or nobody cosigns its own
	HeadsUnsent  = "heads-unsent"  // heads don't reach somebody outside the cluster

	ReviewOverdue = "review-overdue" // nobody has reviewed the events in time

	ReceiverLost = "receiver-lost" // the subject is a receiver of alerts that is not reached

	CollectorLags = "collector-lags" // the subject is a collector that lacks events
)

// kind is what all alarms of a code have in common.
type kind struct {
	severity Severity
	manual   string // the anchor in docs/troubleshooting.md
}

// kinds are all of them. What takes a guest down, or would at the next fault, wants somebody now.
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

// Manuals returns, for each code, where the manual tells of it.
func Manuals() map[string]string {
	all := map[string]string{}
	for code, k := range kinds {
		all[code] = page + k.manual
	}
	return all
}

const page = "troubleshooting.md#"
