package console

import (
	"context"
	"net/http"
	"net/url"
)

// BackupRequest has a guest's disks copied, as of one moment, into new files on a host: POST /api/v1/guests/{name}/backup. It does not wait
// for them: the status of that host's process (backup), or BackupBegun.Job, says how far it is.
type BackupRequest struct {
	Directory string `json:"directory"` // that is there, on that host
	// Series has the files be the next ones of a series in the directory, which hold what has changed since the last backup there.
	Series   bool   `json:"series,omitempty"`
	Host     string `json:"host,omitempty"`      // empty: the replica's, or the primary's if there is none
	NoFreeze bool   `json:"no_freeze,omitempty"` // do not ask the guest agent to freeze the file systems
	Operator string `json:"operator,omitempty"`
	DryRun   bool   `json:"dry_run,omitempty"`
	// AllowUnencrypted permits an unencrypted backup of a guest whose earlier ones were encrypted.
	AllowUnencrypted bool `json:"allow_unencrypted,omitempty"`
}

// BackupBegun says where a backup is made.
type BackupBegun struct {
	Host string `json:"host"`
	// Job is the ID of the DiskJob that backs up a stopped guest.
	Job string `json:"job,omitempty"`
	// Task is the ID of the Task that backs up a running guest.
	Task string `json:"task,omitempty"`
}

// Backup has a guest's disks copied into new files on a host. It does not wait for them.
func (c *Client) Backup(ctx context.Context, name string, r BackupRequest) (*BackupBegun, error) {
	return call[BackupBegun](ctx, c, http.MethodPost, "/guests/"+url.PathEscape(name)+"/backup", r)
}
