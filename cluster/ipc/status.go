package ipc

import "github.com/pollux-ha/pollux/cluster/raftstate"

// Status is what a process tells about itself. Counters count from the process's start. Its JSON is one flat object.
type Status struct {
	Guest     string              `json:"guest"`
	ProcessID raftstate.ProcessID `json:"party"`
	Role      Role                `json:"role"`
	Term      raftstate.Term      `json:"term"`
	Mode      string              `json:"mode"` // "stopped", "solo", "syncing", "protected", "mirrored", "deciding", "switching"
	// Detail says why it is in that mode and what it waits for, for people. cluster/health makes it of the facts.
	Detail string `json:"detail,omitempty"`
	Facts  []Fact `json:"facts,omitzero"` // before level 2: nil where the process has made Detail itself
	// Off says why the guest has switched itself off, of a primary that waits until the cluster has taken note of it.
	Off string `json:"off,omitempty"`
	// Kept says after what the guest stands still, until an operator resets or stops it: "crash", "panic" or
	// "watchdog". Empty: it does not.
	Kept string `json:"kept,omitempty"`

	EpochCaptured raftstate.Epoch `json:"epoch_captured"`
	EpochAcked    raftstate.Epoch `json:"epoch_acked"`
	EpochDurable  raftstate.Epoch `json:"epoch_durable"`

	Epochs         uint64 `json:"epochs"`
	DirtyPages     uint64 `json:"dirty_pages"`
	DirtyBytes     uint64 `json:"dirty_bytes"` // pages x 4,096
	WireBytes      uint64 `json:"wire_bytes"`
	Sent           Sent   `json:"sent,omitzero"` // what became of dirty pages
	FramesReleased uint64 `json:"frames_released"`
	FramesHeld     int    `json:"frames_held"`
	SyncTotal      uint64 `json:"sync_total_bytes"` // of the running synchronization
	SyncDone       uint64 `json:"sync_done_bytes"`
	Sync           *Sync  `json:"sync,omitempty"`
	Filled         string `json:"filled,omitempty"` // how the replica's disks were, last

	// Lockstep is of a primary, and SecondCopy of a replica, if the guest's mode allows lockstep.
	Lockstep   *Lockstep   `json:"lockstep,omitempty"`
	SecondCopy *SecondCopy `json:"second_copy,omitempty"`

	// Links are those to the peer, in the operator's order; only of a primary that has one.
	Links []Link `json:"links,omitempty"`

	// Timings are the last epochs' and the last takeover's phases in microseconds, by name:
	// "stop", "harvest", "copy", "state", "clear", "resume", "pause", "encode", "send", "ack", "heal";
	// "detect" (from the primary's last sign of life to the question for the guest), "decide" (Raft), "activate" (until the
	// guest runs) and "announce" (until a frame of its leaves); only "activate" and "announce" where the primary gave it away.
	TimingsUs map[string]Summary `json:"timings_us,omitempty"`
	// Histograms are of all epochs since the process became the primary, by name; nil: of no primary. Before level 2: of a primary, too.
	Histograms map[string]Histogram `json:"histograms,omitempty"`

	Heals  uint64 `json:"heals,omitempty"`  // damaged pages of guest memory that were replaced with the replica's copy
	Resent uint64 `json:"resent,omitempty"` // pages that were sent again because the replica's copies were of no use
	// Scrubbed are pages that were compared with the replica's, Diverged those that differed.
	Scrubbed uint64 `json:"scrubbed,omitempty"`
	Diverged uint64 `json:"diverged,omitempty"`

	// The same of disks, in bytes.
	DiskResent   uint64 `json:"disk_resent_bytes,omitempty"`
	DiskScrubbed uint64 `json:"disk_scrubbed_bytes,omitempty"`
	DiskDiverged uint64 `json:"disk_diverged_bytes,omitempty"`

	// Confinement says how the process is shut in: "full", "off", or "partial: " and what is missing.
	Confinement string `json:"confinement,omitempty"`
	// SandboxGaps are the measures that a partial Confinement lacks.
	SandboxGaps []SandboxGap `json:"sandbox_gaps,omitempty"`
	// EventWriterGone says that nobody writes the process's events any more: it needs another event writer.
	EventWriterGone bool `json:"scribe_gone,omitempty"`
	// SuspectDisks are those of this host's that have failed under the guest.
	SuspectDisks []DiskHealth `json:"suspect_disks,omitempty"`
	// DiskDamage lists what could not be repaired in this host's copy, by disk.
	DiskDamage []DiskDamage `json:"disk_damage,omitempty"`
	// SlowDiskMs is how long an operation on the guest's disks or journal here has taken, in the last seconds and where
	// that is too long.
	SlowDiskMs int64 `json:"slow_disk_ms,omitempty"`
	// LogTrouble says why the process's own log is not kept; empty: it is.
	LogTrouble string `json:"log_trouble,omitempty"`
	// NoRoom says what waits until there is room for the guest's disks on this host; empty: nothing.
	NoRoom string `json:"no_room,omitempty"`
	// LackedRoom says that something does, or did a short while ago.
	LackedRoom bool `json:"lacked_room,omitempty"`

	// SwitchFrames are those that the guest's network cards have dropped, of cards that did within the last minutes.
	SwitchFrames []SwitchFrames `json:"switch_frames,omitempty"`
	// VLANs are those that the process applies, by NIC; nil: all are trunks.
	VLANs []int `json:"vlans,omitempty"`
	// Addresses are the source addresses of the guest's traffic; only of a primary.
	Addresses []Address `json:"addresses,omitempty"`
	// Balloon says what of its memory the guest has; only of a primary whose guest has a driver.
	Balloon *Balloon `json:"balloon,omitempty"`
	// Traffic is that of the guest's devices; only of a primary. Before level 3: a process may not tell.
	Traffic *Traffic `json:"traffic,omitempty"`
	// Plugging is of devices that come or go; nil: none does.
	Plugging *Plugging `json:"plugging,omitempty"`

	// Freeze says that file systems of the guest's are frozen, or were until the process thawed them; nil: neither.
	Freeze *Freeze `json:"freeze,omitempty"`
	Dump   *Dump   `json:"dump,omitempty"` // the last one that was ordered; nil: none
	// Backup is the last one that was ordered; nil: none.
	Backup *Backup `json:"backup,omitempty"`
	// RecentBackups are the last ones that have ended, oldest first. The daemon adds them for clients that poll: the
	// next backup or snapshot may begin before they have seen the end of theirs.
	RecentBackups []BackupOutcome `json:"recent_backups,omitempty"`
	Export        *Export         `json:"export,omitempty"` // that is under way; nil: none

	// Ahead is the copy of the disks that a primary makes ahead of its replica's move; nil: none. AheadFull says why one has found no room in this process.
	Ahead     *Ahead `json:"ahead,omitempty"`
	AheadFull string `json:"ahead_full,omitempty"`
	// Memory is the image of a suspended guest that the process writes or reads; nil: none.
	Memory *Memory `json:"memory,omitempty"`
}

// Sent says how many pages went to the replica in which form.
type Sent struct {
	Unchanged uint64 `json:"unchanged"` // not at all: they held what had been sent last
	Delta     uint64 `json:"delta"`     // what had changed in them
	Zero      uint64 `json:"zero"`
	Whole     uint64 `json:"whole"`
	// CacheMisses are those of Whole and Zero that had been evicted from the delta cache.
	CacheMisses uint64 `json:"cache_misses,omitempty"`
}

// DiskHealth says how a disk has failed under the guest.
type DiskHealth struct {
	Disk   int    `json:"disk"`
	Errors uint64 `json:"errors"`           // ranges that could not be read
	Healed uint64 `json:"healed,omitempty"` // those of them that came from the replica's copy
	Reason string `json:"reason"`           // of the last
}

// Link is one way from a primary to its peer.
type Link struct {
	Address string `json:"address"` // of the peer
	Used    bool   `json:"used"`    // by the checkpoint stream
	// State is "good", "narrow" (full packets vanish on the way: small ones are used) or "down".
	State  string  `json:"state"`
	RTTUs  float64 `json:"rtt_us,omitempty"` // of the last probe; 0: not known
	Detail string  `json:"detail,omitempty"` // why it is not good
}

// Dump is a guest's memory in a file of the primary's host.
type Dump struct {
	Path  string `json:"path"`
	Done  bool   `json:"done"`
	Bytes int64  `json:"bytes,omitempty"` // of the file, holes included
	Error string `json:"error,omitempty"` // why there is none
	// Turn counts the dumps that the process was ordered to make, this one included: two may have the same path. Before level 2: 0.
	Turn int `json:"turn,omitempty"`
}

// Balloon is a guest's memory as its balloon and the guest itself tell of it, all in bytes.
type Balloon struct {
	Driver    bool   `json:"driver"`          // the guest has one
	Target    uint64 `json:"target_bytes"`    // that the guest is to keep
	Current   uint64 `json:"current_bytes"`   // that it keeps
	Discarded uint64 `json:"discarded_bytes"` // given back to the host since the process started, free pages included
	// What the guest said last; 0: nothing.
	Total     uint64 `json:"guest_total_bytes,omitempty"`
	Free      uint64 `json:"guest_free_bytes,omitempty"`
	Available uint64 `json:"guest_available_bytes,omitempty"`
	Caches    uint64 `json:"guest_caches_bytes,omitempty"`
}

// Traffic is how many bytes a guest has moved through the disks and network cards that it has now, while it ran in one process.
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
