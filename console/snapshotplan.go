package console

import (
	"context"
	"net/http"
	"net/url"

	"github.com/pollux-ha/pollux/cluster/backup/snapshotplan"
)

type (
	// SnapshotPlan defines when snapshots of a guest are taken, and how long they are kept.
	SnapshotPlan = snapshotplan.Plan
	// SnapshotSchedule is a guest's SnapshotPlan with its results.
	SnapshotSchedule = snapshotplan.Status
)

// ScheduleSnapshotsRequest creates or changes a guest's schedule: POST /api/v1/guests/{name}/snapshot-schedule. An
// empty When removes the schedule; its snapshots stay until they expire.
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

// SnapshotsScheduled is the response to a ScheduleSnapshotsRequest.
type SnapshotsScheduled struct {
	Schedule *SnapshotSchedule `json:"schedule,omitempty"` // nil if the guest has none
}

// ScheduleSnapshots sets or removes a guest's snapshot schedule.
func (c *Client) ScheduleSnapshots(ctx context.Context, name string, r ScheduleSnapshotsRequest) (*SnapshotsScheduled, error) {
	return call[SnapshotsScheduled](ctx, c, http.MethodPost, "/guests/"+url.PathEscape(name)+"/snapshot-schedule", r)
}
