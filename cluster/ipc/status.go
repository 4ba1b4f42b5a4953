package ipc

import "github.com/pollux-ha/pollux/cluster/raftstate"

// Status is a process's report on itself. Counters start with the process. Its JSON is one flat object.
type Status struct {
	Guest     string              `json:"guest"`
	ProcessID raftstate.ProcessID `json:"party"`
	Role      Role                `json:"role"`
	Term      raftstate.Term      `json:"term"`
	Mode      string              `json:"mode"` // "stopped", "solo", "syncing", "protected", "mirrored", "deciding", "switching"
	// Detail explains to users why the process is in that mode and what it waits for. cluster/health derives it from
	// Facts.
	Detail string `json:"detail,omitempty"`
	Facts  []Fact `json:"facts,omitzero"` // nil before level 2 if the process set Detail itself
	// Off is why the guest powered itself off. A primary sets it while it waits for the cluster to record that.
	Off string `json:"off,omitempty"`
	// Kept is "crash", "panic" or "watchdog" if the guest stays paused after that event until an operator resets
	// or stops it. Otherwise it is empty.
	Kept string `json:"kept,omitempty"`

	EpochCaptured raftstate.Epoch `json:"epoch_captured"`
	EpochAcked    raftstate.Epoch `json:"epoch_acked"`
	EpochDurable  raftstate.Epoch `json:"epoch_durable"`

	Epochs         uint64 `json:"epochs"`
	DirtyPages     uint64 `json:"dirty_pages"`
	DirtyBytes     uint64 `json:"dirty_bytes"` // pages x 4,096
	WireBytes      uint64 `json:"wire_bytes"`
	Sent           Sent   `json:"sent,omitzero"` // how dirty pages were sent
	FramesReleased uint64 `json:"frames_released"`
	FramesHeld     int    `json:"frames_held"`
	SyncTotal      uint64 `json:"sync_total_bytes"` // of the running synchronization
	SyncDone       uint64 `json:"sync_done_bytes"`
	Sync           *Sync  `json:"sync,omitempty"`
	Filled         string `json:"filled,omitempty"` // how the replica's disks were last synchronized

	// Lockstep is set by a primary, and SecondCopy by a replica, if the guest's mode allows lockstep.
	Lockstep   *Lockstep   `json:"lockstep,omitempty"`
	SecondCopy *SecondCopy `json:"second_copy,omitempty"`

	// Links are the links to the peer, in the configured order. Only a primary with a peer sets them.
	Links []Link `json:"links,omitempty"`

	// TimingsUs holds phase durations in microseconds, by name. Recent epochs have "stop", "harvest", "copy", "state",
	// "clear", "resume", "pause", "encode", "send", "ack" and "heal". The last failover has "detect" (from the
	// primary's last sign of life to the proposal), "decide" (Raft), "activate" (until the guest runs) and "announce"
	// (until its first frame leaves). A switchover has only the last two.
	TimingsUs map[string]Summary `json:"timings_us,omitempty"`
	// Histograms cover all epochs since the process became the primary, by name. It is nil on other processes, and
	// before level 2 on a primary too.
	Histograms map[string]Histogram `json:"histograms,omitempty"`

	Heals  uint64 `json:"heals,omitempty"`  // damaged pages of guest memory that were replaced with the replica's copy
	Resent uint64 `json:"resent,omitempty"` // pages sent again because the replica's copies were unusable
	// Scrubbed counts the pages compared with the replica's, and Diverged those that differed.
	Scrubbed uint64 `json:"scrubbed,omitempty"`
	Diverged uint64 `json:"diverged,omitempty"`

	// The same counters for disks, in bytes.
	DiskResent   uint64 `json:"disk_resent_bytes,omitempty"`
	DiskScrubbed uint64 `json:"disk_scrubbed_bytes,omitempty"`
	DiskDiverged uint64 `json:"disk_diverged_bytes,omitempty"`

	// Confinement is the state of the sandbox: "full", "off", or "partial: " followed by the missing measures.
	Confinement string `json:"confinement,omitempty"`
	// SandboxGaps are the measures that a partial Confinement lacks.
	SandboxGaps []SandboxGap `json:"sandbox_gaps,omitempty"`
	// EventWriterGone is true if the process's event writer has died and must be replaced.
	EventWriterGone bool `json:"scribe_gone,omitempty"`
	// SuspectDisks lists this host's disks that have failed while the guest used them.
	SuspectDisks []DiskHealth `json:"suspect_disks,omitempty"`
	// DiskDamage lists what could not be repaired in this host's copy, by disk.
	DiskDamage []DiskDamage `json:"disk_damage,omitempty"`
	// SlowDiskMs is the duration of a recent operation on the guest's disks or journal on this host. It is set only if
	// one took too long in the last seconds.
	SlowDiskMs int64 `json:"slow_disk_ms,omitempty"`
	// LogTrouble is why the process can't write its own log, or empty.
	LogTrouble string `json:"log_trouble,omitempty"`
	// NoRoom describes what is waiting for free space for the guest's disks on this host, or is empty.
	NoRoom string `json:"no_room,omitempty"`
	// LackedRoom is true if something is waiting for space, or was recently.
	LackedRoom bool `json:"lacked_room,omitempty"`

	// SwitchFrames has an entry for each NIC that has dropped such frames in the last minutes.
	SwitchFrames []SwitchFrames `json:"switch_frames,omitempty"`
	// VLANs are the VLANs in effect, by NIC. It is nil if all NICs are trunks.
	VLANs []int `json:"vlans,omitempty"`
	// Addresses are the source addresses of the guest's traffic. Only a primary sets them.
	Addresses []Address `json:"addresses,omitempty"`
	// Balloon is the state of the memory balloon. Only a primary whose guest has a driver sets it.
	Balloon *Balloon `json:"balloon,omitempty"`
	// Traffic counts the I/O of the guest's devices. Only a primary sets it, and before level 3 it may be missing.
	Traffic *Traffic `json:"traffic,omitempty"`
	// Plugging is nil unless devices are being added or removed.
	Plugging *Hotplug `json:"plugging,omitempty"`

	// Freeze is nil unless guest file systems are frozen, or were until the process thawed them.
	Freeze *Freeze `json:"freeze,omitempty"`
	Dump   *Dump   `json:"dump,omitempty"` // the last one requested, or nil
	// Backup is the last backup requested, or nil.
	Backup *Backup `json:"backup,omitempty"`
	// RecentBackups are the last finished backups, oldest first. The daemon adds them for clients that poll: the next
	// backup or snapshot may begin before they have seen the end of theirs.
	RecentBackups []BackupOutcome `json:"recent_backups,omitempty"`
	Export        *Export         `json:"export,omitempty"` // the running export, or nil

	// UnchangedSince is the term in which the disks of a process without a role were last marked current, if no other
	// program can have written to them since.
	UnchangedSince raftstate.Term `json:"unchanged_since_term,omitempty"`
	// Ahead is the disk copy that is made before a replica moves, or of a stopped guest, or nil. AheadFull is the error if
	// this process had no space to receive such a copy.
	Ahead     *Preseed `json:"ahead,omitempty"`
	AheadFull string   `json:"ahead_full,omitempty"`
	// Memory is the progress of writing or reading a suspended guest's image, or nil.
	Memory *Memory `json:"memory,omitempty"`
}

// Sent counts dirty pages by the form in which they were sent to the replica.
type Sent struct {
	Unchanged uint64 `json:"unchanged"` // not sent, because they equalled the last version sent
	Delta     uint64 `json:"delta"`     // only the changes were sent
	Zero      uint64 `json:"zero"`
	Whole     uint64 `json:"whole"`
	// CacheMisses counts the pages of Whole and Zero that had been evicted from the delta cache.
	CacheMisses uint64 `json:"cache_misses,omitempty"`
}

// DiskHealth describes the failures of a disk in use.
type DiskHealth struct {
	Disk   int    `json:"disk"`
	Errors uint64 `json:"errors"`           // ranges that could not be read
	Healed uint64 `json:"healed,omitempty"` // those that were restored from the replica's copy
	Reason string `json:"reason"`           // of the last error
}

// Link is one network path from a primary to its peer.
type Link struct {
	Address string `json:"address"` // of the peer
	Used    bool   `json:"used"`    // by the checkpoint stream
	// State is "good", "narrow" (full-size packets get lost, so small ones are used) or "down".
	State  string  `json:"state"`
	RTTUs  float64 `json:"rtt_us,omitempty"` // of the last probe; 0 if unknown
	Detail string  `json:"detail,omitempty"` // why State is not "good"
}

// Dump is the state of a memory dump to a file on the primary's host.
type Dump struct {
	Path  string `json:"path"`
	Done  bool   `json:"done"`
	Bytes int64  `json:"bytes,omitempty"` // of the file, holes included
	Error string `json:"error,omitempty"` // why the dump failed
	// Turn counts the dumps requested of the process, including this one. It distinguishes dumps to the same path, and
	// is 0 before level 2.
	Turn int `json:"turn,omitempty"`
}

// Balloon is the memory usage that the balloon device and the guest report, in bytes.
type Balloon struct {
	Driver    bool   `json:"driver"`          // the guest has a balloon driver
	Target    uint64 `json:"target_bytes"`    // what the guest should keep
	Current   uint64 `json:"current_bytes"`   // what it keeps now
	Discarded uint64 `json:"discarded_bytes"` // returned to the host since the process started, including free pages
	// The guest's latest statistics, or 0 if it has reported none.
	Total     uint64 `json:"guest_total_bytes,omitempty"`
	Free      uint64 `json:"guest_free_bytes,omitempty"`
	Available uint64 `json:"guest_available_bytes,omitempty"`
	Caches    uint64 `json:"guest_caches_bytes,omitempty"`
}

// Traffic counts the bytes that a guest has transferred through its current disks and NICs while running in one
// process.
type Traffic struct {
	DiskRead    uint64 `json:"disk_read_bytes"`
	DiskWritten uint64 `json:"disk_written_bytes"`
	NetReceived uint64 `json:"net_received_bytes"`
	NetSent     uint64 `json:"net_sent_bytes"`
}

// Summary is a distribution over recent samples.
type Summary struct {
	P50     float64 `json:"p50"`
	P90     float64 `json:"p90"`
	P99     float64 `json:"p99"`
	Max     float64 `json:"max"`
	Samples int     `json:"samples"`
}
