package console

import (
	"context"
	"net/http"
	"net/url"

	"github.com/pollux-ha/pollux/cluster/backup/backupplan"
)

type (
	// BackupPlan defines when and where a guest is backed up, and how many backups are kept.
	BackupPlan = backupplan.Plan
	// Backups is a guest's plan, its last successful backup, and the one in progress.
	Backups = backupplan.Status
)

// SetBackupPlanRequest creates or changes the plan of a guest: POST /api/v1/guests/{name}/backup-plan.
type SetBackupPlanRequest struct {
	BackupPlan
	// AllowDeletion confirms the deletion of backups that the current plan's calendar retains.
	AllowDeletion bool   `json:"allow_deletion,omitempty"`
	Operator      string `json:"operator,omitempty"`
	DryRun        bool   `json:"dry_run,omitempty"`
	// Revision, if set, is the one that the change is based on. If it is no longer current, the error has CodeOutdated.
	Revision string `json:"revision,omitempty"`
	// Reset gives omitted settings their defaults. Otherwise they stay as they are.
	Reset bool `json:"reset,omitempty"`
}

// BackupOrder is the body of backup operations that are fully specified by their route.
type BackupOrder struct {
	Operator string `json:"operator,omitempty"`
	DryRun   bool   `json:"dry_run,omitempty"`
	// Host selects the backup to stop if both hosts are making one. Other requests ignore it.
	Host string `json:"host,omitempty"`
}

// SetBackupPlan creates or changes the plan of a guest.
func (c *Client) SetBackupPlan(ctx context.Context, name string, r SetBackupPlanRequest) (*Backups, error) {
	return call[Backups](ctx, c, http.MethodPost, "/guests/"+url.PathEscape(name)+"/backup-plan", r)
}

// RemoveBackupPlan removes a guest's plan and returns the previous state. Its backups are kept.
func (c *Client) RemoveBackupPlan(ctx context.Context, name string, r BackupOrder) (*Backups, error) {
	return call[Backups](ctx, c, http.MethodDelete, "/guests/"+url.PathEscape(name)+"/backup-plan", r)
}

// RunBackupPlan starts a backup under a guest's plan now, and returns the previous state. It does not wait.
func (c *Client) RunBackupPlan(ctx context.Context, name string, r BackupOrder) (*Backups, error) {
	return call[Backups](ctx, c, http.MethodPost, "/guests/"+url.PathEscape(name)+"/backup-run", r)
}

// StopBackup stops a guest's running backup, scheduled or not, and returns the previous state.
func (c *Client) StopBackup(ctx context.Context, name string, r BackupOrder) (*Backups, error) {
	return call[Backups](ctx, c, http.MethodPost, "/guests/"+url.PathEscape(name)+"/backup-stop", r)
}
