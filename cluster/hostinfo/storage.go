package hostinfo

import (
	"fmt"
	"time"

	"github.com/pollux-ha/pollux/internal/textfmt"
)

// Storage is a directory for guests' disks on one host. Capacity, free space and reserve are those of its file system.
type Storage struct {
	Host string `json:"host"`
	Name string `json:"name"` // "default" is the state directory
	Path string `json:"path"`
	// ID is stored in the directory of a named storage.
	ID string `json:"id,omitempty"`
	// Forgotten is true if an administrator has abandoned it. It then has a Problem, but no alarm.
	Forgotten bool `json:"forgotten,omitempty"`
	// Problem is why it cannot be used. The sizes are then 0.
	Problem    string `json:"problem,omitempty"`
	TotalBytes uint64 `json:"total_bytes"`
	FreeBytes  uint64 `json:"free_bytes"`
	// ReserveBytes is the free space that only guests may use. ClaimedBytes is what running jobs have yet to write.
	ReserveBytes uint64 `json:"reserve_bytes"`
	ClaimedBytes uint64 `json:"claimed_bytes,omitempty"`
	StorageUse
	ImageBytes uint64 `json:"image_bytes"`
	// OtherBytes is the rest of the used space: logs, deleted guests, blocks that only reflink snapshots hold, other
	// programs' files.
	OtherBytes uint64 `json:"other_bytes"`
	// Guests are sorted by the space that they use, the largest first.
	Guests []GuestStorage `json:"guests,omitempty"`
	// Unowned volumes are part of OtherBytes.
	Unowned UnownedVolumes `json:"unowned,omitzero"`
	// JournalBytes, of the replicas' journals, and DeletedBytes are part of OtherBytes too.
	JournalBytes uint64 `json:"journal_bytes,omitempty"`
	DeletedBytes uint64 `json:"deleted_bytes,omitempty"`
	// Deleted are the largest of what deleted guests have left here.
	Deleted []Leftover `json:"deleted,omitempty"`
}

// Leftover is the disks or the snapshots of a deleted guest, in one folder of a host's deleted/.
type Leftover struct {
	Guest  string `json:"guest"`
	Folder string `json:"folder"`
	Bytes  uint64 `json:"bytes"` // allocated
}

// MaxListedVolumes limits UnownedVolumes.Volumes and Storage.Deleted.
const MaxListedVolumes = 200

// UnownedVolumes are files on named storage that no guest or snapshot refers to.
type UnownedVolumes struct {
	Count int    `json:"count"`
	Bytes uint64 `json:"bytes"`
	// Volumes are the largest of them.
	Volumes []Volume `json:"volumes,omitempty"`
}

// Volume is a file on named storage.
type Volume struct {
	Path     string    `json:"path"`
	Bytes    uint64    `json:"bytes"` // allocated
	Modified time.Time `json:"modified"`
}

// StorageChange is the result of purging or abandoning a storage.
type StorageChange struct {
	Host    string `json:"host"`
	Storage string `json:"storage"`
	// UnownedVolumes are those that a purge deletes.
	UnownedVolumes
	// Guests are those whose files are affected.
	Guests []string `json:"guests,omitempty"`
}

// StorageUse is the space that disks and snapshots take.
type StorageUse struct {
	// ProvisionedBytes is the size of the disks, of which DiskBytes are allocated.
	ProvisionedBytes uint64 `json:"provisioned_bytes"`
	DiskBytes        uint64 `json:"disk_bytes"`
	SnapshotBytes    uint64 `json:"snapshot_bytes"` // without reflinked blocks
}

// GuestStorage is one guest's part of a Storage.
type GuestStorage struct {
	Guest string `json:"guest"`
	StorageUse
}

// Overcommitted reports whether thin disks can grow by more than is free.
func (s Storage) Overcommitted() bool { return s.ProvisionedBytes > s.DiskBytes+s.FreeBytes }

// Warnings reports the Problem, or that the storage is overcommitted.
func (s Storage) Warnings() []string {
	switch {
	case s.Problem != "":
		return []string{s.Host + ": " + s.Problem}
	case s.Overcommitted():
		return []string{fmt.Sprintf("%s: the thin disks on storage %s can grow by %s, but %s are free: guests pause when it is full",
			s.Host, s.Name, textfmt.Size(s.ProvisionedBytes-s.DiskBytes), textfmt.Size(s.FreeBytes))}
	}
	return nil
}
