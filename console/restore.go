package console

import (
	"context"
	"net/http"
	"net/url"
	"time"

	"github.com/pollux-ha/pollux/cluster/hostinfo"
)

// DiskJob is a restore, a revert, a clone or a snapshot that a host is busy with, or has ended within the last hour.
type DiskJob = hostinfo.DiskJob

// LostRange is a part of a disk that a salvage could not restore.
type LostRange = hostinfo.LostRange

// Snapshot is a guest's disks as of a moment, and perhaps its memory, on one of its hosts.
type Snapshot = hostinfo.Snapshot

// RestoreRequest gives a guest other disks. None of these routes waits for that: GET /api/v1/disk-jobs says how far it is.
//
//	POST /api/v1/guests/{name}/restore  those of a restore point, or of a backup in Directory. A guest that does not exist is made
//	POST /api/v1/guests/{name}/revert   those of its Snapshot, and the memory if that has one
//	POST /api/v1/guests/{name}/clone    a new guest As gets those that this one has now, or had at its Snapshot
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
	Host string `json:"host,omitempty"` // that does it; empty: the one that has the disks
	// Hosts and Bridge are those of a guest that is made; empty: those of the original.
	Hosts  []string `json:"hosts,omitempty"`
	Bridge string   `json:"bridge,omitempty"`
	// Isolated pulls the cables of the guest's network cards. Start starts it when it has its disks.
	Isolated bool `json:"isolated,omitempty"`
	Start    bool `json:"start,omitempty"`
	// Connected keeps a new guest's NICs connected although its original runs or is meant to.
	Connected bool `json:"connected,omitempty"`
	// DisksOnly has a revert leave out the snapshot's memory, so that the guest boots.
	DisksOnly bool `json:"disks_only,omitempty"`
	// Confirm is the guest's name, where it gives up the disks that it has.
	Confirm  string `json:"confirm,omitempty"`
	Operator string `json:"operator,omitempty"`
	DryRun   bool   `json:"dry_run,omitempty"`
	// Salvage restores a damaged point with zeros for what is lost, which its DiskJob lists. It implies DisksOnly.
	Salvage bool `json:"salvage,omitempty"`
	// Storage is that of all writable disks of a new guest; empty: that of the original disks.
	Storage string `json:"storage,omitempty"`
}

// SnapshotRequest makes a snapshot: POST /api/v1/guests/{name}/snapshot. It does not wait for it.
type SnapshotRequest struct {
	Snapshot    string  `json:"snapshot"` // its name
	Note        string  `json:"note,omitempty"`
	KeepSeconds float64 `json:"keep_seconds,omitempty"` // 0: until it is deleted
	NoFreeze    bool    `json:"no_freeze,omitempty"`    // the guest's agent is left alone
	Memory      bool    `json:"memory,omitempty"`       // the memory of a guest that runs is kept, too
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
	For      string `json:"for,omitempty"` // a new guest that gets this one's disks, whose job is meant
	Operator string `json:"operator,omitempty"`
	DryRun   bool   `json:"dry_run,omitempty"`
}

// DiskJobBegun says what a DiskJob does, or would do.
type DiskJobBegun struct {
	ID    string `json:"id,omitempty"` // missing after a dry run
	Host  string `json:"host"`
	Guest string `json:"guest"`
	New   bool   `json:"new,omitempty"` // the guest is made
	// Backup is the number of the backup, and Time when it or the snapshot was made; missing: the disks are taken as they are now.
	Backup int       `json:"backup,omitempty"`
	Time   time.Time `json:"time,omitzero"`
	// Point is the ID of the restore point. Pass that of a dry run to restore exactly what was confirmed.
	Point string `json:"point,omitempty"`
	// Directory or Snapshot says where the disks come from.
	Directory string `json:"directory,omitempty"`
	Snapshot  string `json:"snapshot,omitempty"`
	// Notes say what else happens: where the replaced disks are kept, and which hosts the guest gets.
	Notes []string `json:"notes,omitempty"`
	// Isolated says that the guest's NICs are disconnected.
	Isolated bool `json:"isolated,omitempty"`
	// Memory says that the guest's memory is kept or brought back, too.
	Memory bool `json:"memory,omitempty"`
	// Reflink says that the disks are cloned instead of copied. FullCopyReason says why a guest's present disks are not.
	Reflink        bool   `json:"reflink,omitempty"`
	FullCopyReason string `json:"full_copy_reason,omitempty"`
	// NeedsBytes is about how much of the host's FreeBytes it takes.
	NeedsBytes uint64 `json:"needs_bytes"`
	FreeBytes  uint64 `json:"free_bytes"`
	// GivenUp is what is lost by it.
	GivenUp  []string `json:"given_up,omitempty"`
	Warnings []string `json:"warnings,omitempty"`
	// Lost is that of the finished DiskJob. Only a command that has waited for it sets it.
	Lost []LostRange `json:"lost,omitempty"`
}

// Snapshots is the answer to GET /api/v1/guests/{name}/snapshots.
type Snapshots struct {
	Snapshots []Snapshot `json:"snapshots"` // the oldest first
	// FreeBytes is the room that each of the guest's hosts has left in its state directory.
	FreeBytes map[string]uint64 `json:"free_bytes"`
	// Silent are hosts of the guest that don't answer. Their snapshots are missing.
	Silent []string `json:"silent,omitempty"`
	// Schedule is missing if the guest has none.
	Schedule *SnapshotSchedule `json:"schedule,omitempty"`
}

func (c *Client) diskJob(ctx context.Context, name, what string, r any) (*DiskJobBegun, error) {
	return call[DiskJobBegun](ctx, c, http.MethodPost, "/guests/"+url.PathEscape(name)+"/"+what, r)
}

// Restore gives a guest the disks of a backup.
func (c *Client) Restore(ctx context.Context, name string, r RestoreRequest) (*DiskJobBegun, error) {
	return c.diskJob(ctx, name, hostinfo.JobRestore, r)
}

// Revert gives a guest the disks of one of its snapshots.
func (c *Client) Revert(ctx context.Context, name string, r RestoreRequest) (*DiskJobBegun, error) {
	return c.diskJob(ctx, name, hostinfo.JobRevert, r)
}

// Clone makes a new guest with a copy of a guest's disks.
func (c *Client) Clone(ctx context.Context, name string, r RestoreRequest) (*DiskJobBegun, error) {
	return c.diskJob(ctx, name, hostinfo.JobClone, r)
}

// Snapshot keeps a guest's disks as they are now.
func (c *Client) Snapshot(ctx context.Context, name string, r SnapshotRequest) (*DiskJobBegun, error) {
	return c.diskJob(ctx, name, hostinfo.JobSnapshot, r)
}

// Snapshots lists those of a guest.
func (c *Client) Snapshots(ctx context.Context, name string) (*Snapshots, error) {
	return call[Snapshots](ctx, c, http.MethodGet, "/guests/"+url.PathEscape(name)+"/snapshots", nil)
}

// DeleteSnapshot deletes a snapshot, and lists those that are left.
func (c *Client) DeleteSnapshot(ctx context.Context, name string, r DeleteSnapshotRequest) (*Snapshots, error) {
	return call[Snapshots](ctx, c, http.MethodPost, "/guests/"+url.PathEscape(name)+"/delete-snapshot", r)
}

// DiskJobs are those of all hosts that answer.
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
