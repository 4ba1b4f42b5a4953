package console

import (
	"context"
	"net/http"
	"net/url"
	"time"

	"github.com/pollux-ha/pollux/cluster/hostinfo"
)

// DiskJob is a restore, revert, clone or snapshot that is running on a host, or has ended within the last hour.
type DiskJob = hostinfo.DiskJob

// LostRange is a part of a disk that a salvage could not restore.
type LostRange = hostinfo.LostRange

// Snapshot is a point-in-time copy of a guest's disks, and optionally its memory, on one of its hosts.
type Snapshot = hostinfo.Snapshot

// RestoreRequest replaces a guest's disks or creates a guest from them. None of these routes waits; GET
// /api/v1/disk-jobs reports progress.
//
//	POST /api/v1/guests/{name}/restore  from a restore point, or a backup in Directory; creates the guest if needed
//	POST /api/v1/guests/{name}/revert   from Snapshot, including memory if the snapshot has it
//	POST /api/v1/guests/{name}/clone    creates guest As from this guest's current disks, or from Snapshot
type RestoreRequest struct {
	// Point is the ID of a restore point. At selects the newest one that is not later than a time.
	Point string    `json:"point,omitempty"`
	At    time.Time `json:"at,omitzero"`
	// OtherGuest allows disks of a guest with a different UUID. NoUndo discards the replaced disks at once.
	OtherGuest bool `json:"other_guest,omitempty"`
	NoUndo     bool `json:"no_undo,omitempty"`

	Directory string `json:"directory,omitempty"`
	Backup    int    `json:"backup,omitempty"` // its number in Directory; 0: the newest
	Snapshot  string `json:"snapshot,omitempty"`
	// As is the name of a new guest that gets the disks, with a UUID and MAC addresses of its own.
	As   string `json:"as,omitempty"`
	Host string `json:"host,omitempty"` // runs the job; empty: the one that has the disks
	// Hosts and Bridge apply to a new guest. They default to the original's.
	Hosts  []string `json:"hosts,omitempty"`
	Bridge string   `json:"bridge,omitempty"`
	// Isolated disconnects the guest's NICs. Start starts the guest once its disks are ready.
	Isolated bool `json:"isolated,omitempty"`
	Start    bool `json:"start,omitempty"`
	// Connected keeps a new guest's NICs connected although its original runs or is meant to.
	Connected bool `json:"connected,omitempty"`
	// DisksOnly makes a revert ignore the snapshot's memory, so that the guest boots.
	DisksOnly bool `json:"disks_only,omitempty"`
	// Confirm is the guest's name. It is required if existing disks are replaced.
	Confirm  string `json:"confirm,omitempty"`
	Operator string `json:"operator,omitempty"`
	DryRun   bool   `json:"dry_run,omitempty"`
	// Salvage restores a damaged point with zeros for what is lost, which its DiskJob lists. It implies DisksOnly.
	Salvage bool `json:"salvage,omitempty"`
	// Storage is that of all writable disks of a new guest; empty: that of the original disks.
	Storage string `json:"storage,omitempty"`
}

// SnapshotRequest takes a snapshot: POST /api/v1/guests/{name}/snapshot. It does not wait.
type SnapshotRequest struct {
	Snapshot    string  `json:"snapshot"` // its name
	Note        string  `json:"note,omitempty"`
	KeepSeconds float64 `json:"keep_seconds,omitempty"` // 0: until it is deleted
	NoFreeze    bool    `json:"no_freeze,omitempty"`    // don't ask the guest agent to freeze file systems
	Memory      bool    `json:"memory,omitempty"`       // also save the memory of a running guest
	Host        string  `json:"host,omitempty"`         // empty: the replica's, else the one with the newest disks
	Operator    string  `json:"operator,omitempty"`
	DryRun      bool    `json:"dry_run,omitempty"`
}

// DeleteSnapshotRequest is for POST /api/v1/guests/{name}/delete-snapshot.
type DeleteSnapshotRequest struct {
	Snapshot string `json:"snapshot"`
	Host     string `json:"host,omitempty"`
	Operator string `json:"operator,omitempty"`
	DryRun   bool   `json:"dry_run,omitempty"`
}

// CancelRequest stops the DiskJob of a guest, which need not exist yet: POST /api/v1/guests/{name}/cancel.
type CancelRequest struct {
	For      string `json:"for,omitempty"` // selects the job that copies this guest's disks to that new guest
	Operator string `json:"operator,omitempty"`
	DryRun   bool   `json:"dry_run,omitempty"`
}

// DiskJobBegun describes what a DiskJob does, or would do.
type DiskJobBegun struct {
	ID    string `json:"id,omitempty"` // empty after a dry run
	Host  string `json:"host"`
	Guest string `json:"guest"`
	New   bool   `json:"new,omitempty"` // the job creates the guest
	// Backup is the number of the backup, and Time is when it or the snapshot was made. Both are zero if the current
	// disks are used.
	Backup int       `json:"backup,omitempty"`
	Time   time.Time `json:"time,omitzero"`
	// Point is the ID of the restore point. Pass that of a dry run to restore exactly what was confirmed.
	Point string `json:"point,omitempty"`
	// Directory or Snapshot is the source of the disks.
	Directory string `json:"directory,omitempty"`
	Snapshot  string `json:"snapshot,omitempty"`
	// Notes describe side effects: where the replaced disks are kept, and which hosts the guest gets.
	Notes []string `json:"notes,omitempty"`
	// Isolated is true if the guest's NICs are disconnected.
	Isolated bool `json:"isolated,omitempty"`
	// Memory is true if the guest's memory is also saved or restored.
	Memory bool `json:"memory,omitempty"`
	// Reflink is true if the disks are cloned instead of copied. FullCopyReason is why a guest's current disks are not.
	Reflink        bool   `json:"reflink,omitempty"`
	FullCopyReason string `json:"full_copy_reason,omitempty"`
	// NeedsBytes is about how much of the host's FreeBytes it takes.
	NeedsBytes uint64 `json:"needs_bytes"`
	FreeBytes  uint64 `json:"free_bytes"`
	// GivenUp lists what the job discards.
	GivenUp  []string `json:"given_up,omitempty"`
	Warnings []string `json:"warnings,omitempty"`
	// Lost is that of the finished DiskJob. Only a command that has waited for it sets it.
	Lost []LostRange `json:"lost,omitempty"`
}

// Snapshots is the response to GET /api/v1/guests/{name}/snapshots.
type Snapshots struct {
	Snapshots []Snapshot `json:"snapshots"` // the oldest first
	// FreeBytes is the free space in the state directory of each of the guest's hosts.
	FreeBytes map[string]uint64 `json:"free_bytes"`
	// Silent lists the guest's hosts that did not respond. Their snapshots are missing.
	Silent []string `json:"silent,omitempty"`
	// Schedule is nil if the guest has none.
	Schedule *SnapshotSchedule `json:"schedule,omitempty"`
}

func (c *Client) diskJob(ctx context.Context, name, what string, r any) (*DiskJobBegun, error) {
	return call[DiskJobBegun](ctx, c, http.MethodPost, "/guests/"+url.PathEscape(name)+"/"+what, r)
}

// Restore restores a guest's disks from a backup.
func (c *Client) Restore(ctx context.Context, name string, r RestoreRequest) (*DiskJobBegun, error) {
	return c.diskJob(ctx, name, hostinfo.JobRestore, r)
}

// Revert reverts a guest to one of its snapshots.
func (c *Client) Revert(ctx context.Context, name string, r RestoreRequest) (*DiskJobBegun, error) {
	return c.diskJob(ctx, name, hostinfo.JobRevert, r)
}

// Clone creates a guest with a copy of another guest's disks.
func (c *Client) Clone(ctx context.Context, name string, r RestoreRequest) (*DiskJobBegun, error) {
	return c.diskJob(ctx, name, hostinfo.JobClone, r)
}

// Snapshot takes a snapshot of a guest's disks.
func (c *Client) Snapshot(ctx context.Context, name string, r SnapshotRequest) (*DiskJobBegun, error) {
	return c.diskJob(ctx, name, hostinfo.JobSnapshot, r)
}

// Snapshots lists a guest's snapshots.
func (c *Client) Snapshots(ctx context.Context, name string) (*Snapshots, error) {
	return call[Snapshots](ctx, c, http.MethodGet, "/guests/"+url.PathEscape(name)+"/snapshots", nil)
}

// DeleteSnapshot deletes a snapshot, and lists those that are left.
func (c *Client) DeleteSnapshot(ctx context.Context, name string, r DeleteSnapshotRequest) (*Snapshots, error) {
	return call[Snapshots](ctx, c, http.MethodPost, "/guests/"+url.PathEscape(name)+"/delete-snapshot", r)
}

// DiskJobs lists the disk jobs of all hosts that respond.
func (c *Client) DiskJobs(ctx context.Context) ([]DiskJob, error) {
	all, err := call[[]DiskJob](ctx, c, http.MethodGet, "/disk-jobs", nil)
	if err != nil {
		return nil, err
	}
	return *all, nil
}

// Cancel stops the DiskJob of a guest, and returns it as it was.
func (c *Client) Cancel(ctx context.Context, name string, r CancelRequest) (*DiskJob, error) {
	return call[DiskJob](ctx, c, http.MethodPost, "/guests/"+url.PathEscape(name)+"/cancel", r)
}
