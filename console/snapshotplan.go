package console

import (
	"context"
	"net/http"
	"net/url"

	"github.com/pollux-ha/pollux/cluster/judge/snapshotplan"
)

type (
	// SnapshotPlan says when a guest gets a snapshot, and for how long that is kept.
	SnapshotPlan = snapshotplan.Plan
	// SnapshotSchedule is a guest's SnapshotPlan with what has come of it.
	SnapshotSchedule = snapshotplan.Status
)

// ScheduleSnapshotsRequest gives a guest a schedule in place of the one that it has: POST /api/v1/guests/{name}/snapshot-schedule. Without When it has
// none afterwards, and its snapshots stay until they expire.
type ScheduleSnapshotsRequest struct {
	SnapshotPlan
	// AllowDeletion confirms a shorter lock for future snapshots.
	AllowDeletion bool   `json:"allow_deletion,omitempty"`
	Operator      string `json:"operator,omitempty"`
	DryRun        bool   `json:"dry_run,omitempty"`
}

// SnapshotsScheduled is the answer to a ScheduleSnapshotsRequest.
type SnapshotsScheduled struct {
	Schedule *SnapshotSchedule `json:"schedule,omitempty"` // missing: the guest has none
}

// ScheduleSnapshots sets or ends a guest's schedule for snapshots.
func (c *Client) ScheduleSnapshots(ctx context.Context, name string, r ScheduleSnapshotsRequest) (*SnapshotsScheduled, error) {
	return call[SnapshotsScheduled](ctx, c, http.MethodPost, "/guests/"+url.PathEscape(name)+"/snapshot-schedule", r)
}
