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

// DiskJob is a restore, a revert, a clone or a snapshot that a host is busy with, or has ended within the last hour.
type DiskJob struct {
	ID    string `json:"id"`
	Kind  string `json:"kind"`
	Host  string `json:"host"`
	Guest string `json:"guest"`        // that gets the disks or the snapshot
	Of    string `json:"of,omitempty"` // the guest whose disks they are, if that is another one
	// Directory is the target of a backup.
	Directory string `json:"directory,omitempty"`
	// Step says what it does now. Bytes of OfBytes are through in that step, holes included.
	Step    string `json:"step,omitempty"`
	Phase   Phase  `json:"phase,omitempty"`
	Bytes   int64  `json:"bytes,omitempty"`
	OfBytes int64  `json:"of_bytes,omitempty"`
	// Final says that it can't be cancelled any more.
	Final bool   `json:"final,omitempty"`
	Done  bool   `json:"done"`
	Error string `json:"error,omitempty"` // with Done: why it has failed
	// Damaged, with Error, says that the cause is damaged data or an unreadable sector.
	Damaged bool `json:"damaged,omitempty"`
	// Index, with Done, is that of Raft's log on its host by then.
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

// Percent is how far its step is.
func (j DiskJob) Percent() int { return int(100 * float64(j.Bytes) / float64(max(j.OfBytes, 1))) }

// Snapshot is a guest's disks as of a moment, and perhaps its memory, on one of its hosts.
type Snapshot struct {
	Name    string    `json:"name"`
	Guest   string    `json:"guest"`
	Created uint64    `json:"created"` // tells the guest from others of its name: raftstate.Assignment.Created
	Host    string    `json:"host"`
	Note    string    `json:"note,omitempty"`
	Time    time.Time `json:"time"`
	Expires time.Time `json:"expires,omitzero"` // missing: it stays until it is deleted
	Bytes   uint64    `json:"bytes"`            // of room that it takes
	// State is how the guest was.
	State string `json:"state"`
	// NotFrozen says why its agent has not frozen its file systems, where it has one.
	NotFrozen string `json:"not_frozen,omitempty"`
	// Memory says that the guest can go on from it. PauseSeconds is for how long it has stood still for that, which a protected one does not.
	Memory       bool    `json:"memory,omitempty"`
	PauseSeconds float64 `json:"pause_seconds,omitempty"`
	Planned      bool    `json:"planned,omitempty"` // by the guest's schedule
	// Undo says that it holds the disks that a restore replaced. It is listed among restore points only.
	Undo bool `json:"undo,omitempty"`
	// Reflink says that its disks were cloned. SharedBytes is their data, which Bytes does not include.
	Reflink     bool   `json:"reflink,omitempty"`
	SharedBytes uint64 `json:"shared_bytes,omitempty"`
	// Older is how many older scheduled snapshots of the guest on this host a status omits. The guest's snapshot list has all.
	Older int `json:"older,omitempty"`
}

// MaxKeep bounds the time after which a snapshot expires.
const MaxKeep = 3660 * 24 * time.Hour

// SnapshotsOf are those of all that belong to a guest, the oldest first.
func SnapshotsOf(all []Snapshot, guest string, created uint64) []Snapshot {
	all = slices.DeleteFunc(slices.Clone(all), func(n Snapshot) bool { return n.Guest != guest || n.Created != created })
	slices.SortStableFunc(all, func(a, b Snapshot) int { return a.Time.Compare(b.Time) })
	return all
}

// States of the guest in a Snapshot.
const (
	WasStopped = "stopped"
	WasFrozen  = "frozen"  // its agent had frozen its file systems
	WasRunning = "running" // without Memory, the disks have what a power failure would have left
)
