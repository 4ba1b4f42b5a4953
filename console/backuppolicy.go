package console

import (
	"context"
	"net/http"
	"net/url"

	"github.com/pollux-ha/pollux/cluster/backup/backupplan"
)

type (
	// BackupPolicy is one backup plan for all guests, or for those with a tag.
	BackupPolicy = backupplan.Policy
	// BackupPolicyStatus is a policy with the guests that follow it.
	BackupPolicyStatus = backupplan.PolicyStatus
	// BackupCost estimates the space that a plan or policy takes.
	BackupCost = backupplan.Cost
	// BackupSpace is the space of a plan's file system.
	BackupSpace = backupplan.Space
	// RetentionEffect is what a change does to existing backups.
	RetentionEffect = backupplan.RetentionEffect
)

// SetBackupPolicyRequest creates or changes a policy: POST /api/v1/backup-policies.
type SetBackupPolicyRequest struct {
	BackupPolicy
	// AllowDeletion accepts that the new retention deletes existing backups.
	AllowDeletion bool   `json:"allow_deletion,omitempty"`
	Operator      string `json:"operator,omitempty"`
	DryRun        bool   `json:"dry_run,omitempty"`
	// Revision, if set, is the one that the change is based on. If it is no longer current, the error has CodeOutdated.
	Revision string `json:"revision,omitempty"`
	// Reset gives omitted settings their defaults. Otherwise they stay as they are.
	Reset bool `json:"reset,omitempty"`
}

// BackupPolicyChange is the result of setting or removing a policy.
type BackupPolicyChange struct {
	Guests []string `json:"guests"` // that follow it afterwards
	// Cost is the estimate for these guests together.
	Cost *BackupCost `json:"cost,omitempty"`
	RetentionEffect
}

// BackupPolicies lists the policies by precedence.
func (c *Client) BackupPolicies(ctx context.Context) ([]BackupPolicyStatus, error) {
	all, err := call[[]BackupPolicyStatus](ctx, c, http.MethodGet, "/backup-policies", nil)
	if err != nil {
		return nil, err
	}
	return *all, nil
}

// SetBackupPolicy creates or changes a policy.
func (c *Client) SetBackupPolicy(ctx context.Context, r SetBackupPolicyRequest) (*BackupPolicyChange, error) {
	return call[BackupPolicyChange](ctx, c, http.MethodPost, "/backup-policies", r)
}

// RemoveBackupPolicy removes a policy. Its backups stay.
func (c *Client) RemoveBackupPolicy(ctx context.Context, name string, r BackupOrder) (*BackupPolicyChange, error) {
	return call[BackupPolicyChange](ctx, c, http.MethodDelete, "/backup-policies/"+url.PathEscape(name), r)
}

// AdoptBackups applies a guest's retention to the backups of its earlier plans and policies in the same directory.
func (c *Client) AdoptBackups(ctx context.Context, name string, r BackupOrder) (*RetentionEffect, error) {
	return call[RetentionEffect](ctx, c, http.MethodPost, "/guests/"+url.PathEscape(name)+"/backup-adopt", r)
}
