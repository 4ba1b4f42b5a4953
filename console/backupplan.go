package console

import (
	"context"
	"net/http"
	"net/url"

	"github.com/pollux-ha/pollux/cluster/backup/backupplan"
)

type (
	// BackupPlan says when a guest is backed up, where to, and how many backups are kept.
	BackupPlan = backupplan.Plan
	// Backups is a guest's plan, its last good backup, and the one under way.
	Backups = backupplan.Status
)

// SetBackupPlanRequest creates or changes the plan of a guest: POST /api/v1/guests/{name}/backup-plan.
type SetBackupPlanRequest struct {
	BackupPlan
	// AllowDeletion accepts that backups are deleted which the current plan keeps by its calendar.
	AllowDeletion bool   `json:"allow_deletion,omitempty"`
	Operator      string `json:"operator,omitempty"`
	DryRun        bool   `json:"dry_run,omitempty"`
	// Revision, if set, is the one that the change is based on. If it is no longer current, the error has CodeOutdated.
	Revision string `json:"revision,omitempty"`
	// Reset gives omitted settings their defaults. Otherwise they stay as they are.
	Reset bool `json:"reset,omitempty"`
}

// BackupOrder is an order about the backups of a guest of which the route says all.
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

// RemoveBackupPlan ends the plan of a guest. Its backups stay. The answer is how things were before.
func (c *Client) RemoveBackupPlan(ctx context.Context, name string, r BackupOrder) (*Backups, error) {
	return call[Backups](ctx, c, http.MethodDelete, "/guests/"+url.PathEscape(name)+"/backup-plan", r)
}

// RunBackupPlan has the plan of a guest make a backup now. It does not wait for it. The answer is how things were before.
func (c *Client) RunBackupPlan(ctx context.Context, name string, r BackupOrder) (*Backups, error) {
	return call[Backups](ctx, c, http.MethodPost, "/guests/"+url.PathEscape(name)+"/backup-run", r)
}

// StopBackup stops the backup of a guest that is under way, planned or not. The answer is how things were before.
func (c *Client) StopBackup(ctx context.Context, name string, r BackupOrder) (*Backups, error) {
	return call[Backups](ctx, c, http.MethodPost, "/guests/"+url.PathEscape(name)+"/backup-stop", r)
}
