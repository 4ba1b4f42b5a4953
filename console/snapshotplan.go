package console

import (
	"context"
	"net/http"
	"net/url"

	"github.com/pollux-ha/pollux/cluster/backup/snapshotplan"
)

type (
	// SnapshotPlan says when a guest gets a snapshot, and for how long that is kept.
	SnapshotPlan = snapshotplan.Plan
	// SnapshotSchedule is a guest's SnapshotPlan with what has come of it.
	SnapshotSchedule = snapshotplan.Status
)

// ScheduleSnapshotsRequest creates or changes the schedule of a guest: POST /api/v1/guests/{name}/snapshot-schedule. Without When it has
// none afterwards, and its snapshots stay until they expire.
type ScheduleSnapshotsRequest struct {
	SnapshotPlan
	// AllowDeletion confirms a shorter lock for future snapshots.
	AllowDeletion bool   `json:"allow_deletion,omitempty"`
	Operator      string `json:"operator,omitempty"`
	DryRun        bool   `json:"dry_run,omitempty"`
	// Revision, if set, is the one that the change is based on. If it is no longer current, the error has CodeOutdated.
	Revision string `json:"revision,omitempty"`
	// Reset gives omitted settings their defaults. Otherwise they stay as they are.
	Reset bool `json:"reset,omitempty"`
}

// SnapshotsScheduled is the answer to a ScheduleSnapshotsRequest.
type SnapshotsScheduled struct {
	Schedule *SnapshotSchedule `json:"schedule,omitempty"` // missing: the guest has none
}

// ScheduleSnapshots sets or ends a guest's schedule for snapshots.
func (c *Client) ScheduleSnapshots(ctx context.Context, name string, r ScheduleSnapshotsRequest) (*SnapshotsScheduled, error) {
	return call[SnapshotsScheduled](ctx, c, http.MethodPost, "/guests/"+url.PathEscape(name)+"/snapshot-schedule", r)
}
