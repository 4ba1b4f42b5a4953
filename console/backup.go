package console

import (
	"context"
	"net/http"
	"net/url"
)

// BackupRequest copies a guest's disks, as of one point in time, into new files on a host: POST
// /api/v1/guests/{name}/backup. It does not wait. Progress is reported in the status of that host's process (backup),
// or by BackupBegun.Job.
type BackupRequest struct {
	Directory string `json:"directory"` // must exist on that host
	// Series appends an incremental backup to the series in the directory.
	Series   bool   `json:"series,omitempty"`
	Host     string `json:"host,omitempty"`      // empty: the replica's, or the primary's if there is none
	NoFreeze bool   `json:"no_freeze,omitempty"` // do not ask the guest agent to freeze the file systems
	Operator string `json:"operator,omitempty"`
	DryRun   bool   `json:"dry_run,omitempty"`
	// AllowUnencrypted permits an unencrypted backup of a guest whose earlier ones were encrypted.
	AllowUnencrypted bool `json:"allow_unencrypted,omitempty"`
}

// BackupBegun identifies a backup that has started.
type BackupBegun struct {
	Host string `json:"host"`
	// Job is the ID of the DiskJob that backs up a stopped guest.
	Job string `json:"job,omitempty"`
	// Task is the ID of the Task that backs up a running guest.
	Task string `json:"task,omitempty"`
}

// Backup starts copying a guest's disks into new files on a host. It does not wait.
func (c *Client) Backup(ctx context.Context, name string, r BackupRequest) (*BackupBegun, error) {
	return call[BackupBegun](ctx, c, http.MethodPost, "/guests/"+url.PathEscape(name)+"/backup", r)
}
