package hostinfo

import (
	"cmp"
	"slices"
	"time"
)

// Kinds of a DiskJob.
const (
	JobRestore  = "restore"
	JobRevert   = "revert"
	JobClone    = "clone"
	JobSnapshot = "snapshot"
	JobMoveDisk = "disk-move"
	JobBackup   = "backup" // of a stopped guest
)

// DiskJob is a restore, revert, clone, snapshot, disk move or backup that a host is running, or has finished within the
// last hour.
type DiskJob struct {
	ID    string `json:"id"`
	Kind  string `json:"kind"`
	Host  string `json:"host"`
	Guest string `json:"guest"`        // receives the disks or the snapshot
	Of    string `json:"of,omitempty"` // the source guest, if different
	// Directory is the target of a backup.
	Directory string `json:"directory,omitempty"`
	// Step describes the current step, which has processed Bytes of OfBytes, holes included.
	Step    string `json:"step,omitempty"`
	Phase   Phase  `json:"phase,omitempty"`
	Bytes   int64  `json:"bytes,omitempty"`
	OfBytes int64  `json:"of_bytes,omitempty"`
	// Final is true if the job can no longer be canceled.
	Final bool   `json:"final,omitempty"`
	Done  bool   `json:"done"`
	Error string `json:"error,omitempty"` // with Done: why it failed
	// Damaged is true if the cause of Error is damaged data or an unreadable sector.
	Damaged bool `json:"damaged,omitempty"`
	// Index is the Raft log index on the job's host when it finished.
	Index uint64 `json:"index,omitempty"`
	// Lost is what a salvage could not restore. The pointer keeps DiskJob comparable.
	Lost *[]LostRange `json:"lost,omitempty"`
}

// Phase is the code of a step that other members act on.
type Phase string

// The values of Phase.
const (
	CopyMemory Phase = "copy-memory"
	WriteDisks Phase = "write-disks"
)

// releasedPhases has the phases of the steps that a member without Phase reports (until level 6).
var releasedPhases = map[string]Phase{"copies the memory": CopyMemory, "writes the disks": WriteDisks}

// In reports whether the job is in a phase.
func (j DiskJob) In(p Phase) bool { return cmp.Or(j.Phase, releasedPhases[j.Step]) == p }

// Percent returns the progress of the current step.
func (j DiskJob) Percent() int { return int(100 * float64(j.Bytes) / float64(max(j.OfBytes, 1))) }

// Snapshot is a point-in-time copy of a guest's disks, and optionally its memory, on one of its hosts.
type Snapshot struct {
	Name    string    `json:"name"`
	Guest   string    `json:"guest"`
	Created uint64    `json:"created"` // raftstate.Assignment.Created; distinguishes guests of the same name
	Host    string    `json:"host"`
	Note    string    `json:"note,omitempty"`
	Time    time.Time `json:"time"`
	Expires time.Time `json:"expires,omitzero"` // zero if it is kept until deleted
	Bytes   uint64    `json:"bytes"`            // disk space used
	// State is the guest's state when the snapshot was taken.
	State string `json:"state"`
	// NotFrozen is why the guest's agent, if it has one, did not freeze its file systems.
	NotFrozen string `json:"not_frozen,omitempty"`
	// Memory is true if the guest can resume from the snapshot. PauseSeconds is how long it was paused for that. A
	// protected guest is not paused.
	Memory       bool    `json:"memory,omitempty"`
	PauseSeconds float64 `json:"pause_seconds,omitempty"`
	Planned      bool    `json:"planned,omitempty"` // taken by the guest's schedule
	// Undo is true if it holds the disks that a restore replaced. It is listed among restore points only.
	Undo bool `json:"undo,omitempty"`
	// Reflink is true if its disks were cloned. SharedBytes is their data, which Bytes does not include.
	Reflink     bool   `json:"reflink,omitempty"`
	SharedBytes uint64 `json:"shared_bytes,omitempty"`
	// FormerName is the guest's name at the time, which the files bear, if it is not Guest.
	FormerName string `json:"former_name,omitempty"`
	// Older is how many older scheduled snapshots of the guest on this host a status omits. The guest's snapshot list has all.
	Older int `json:"older,omitempty"`
}

// FileName returns the guest's name in the snapshot's files.
func (n Snapshot) FileName() string { return cmp.Or(n.FormerName, n.Guest) }

// MaxKeep bounds the time after which a snapshot expires.
const MaxKeep = 3660 * 24 * time.Hour

// SnapshotsOf returns those of all that belong to a guest, oldest first.
func SnapshotsOf(all []Snapshot, guest string, created uint64) []Snapshot {
	all = slices.DeleteFunc(slices.Clone(all), func(n Snapshot) bool { return n.Guest != guest || n.Created != created })
	slices.SortStableFunc(all, func(a, b Snapshot) int { return a.Time.Compare(b.Time) })
	return all
}

// States of the guest in a Snapshot.
const (
	WasStopped = "stopped"
	WasFrozen  = "frozen"  // its agent had frozen its file systems
	WasRunning = "running" // without Memory, the disks are crash-consistent
)
