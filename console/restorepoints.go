package console

import (
	"context"
	"net/http"
	"net/url"

	"github.com/pollux-ha/pollux/cluster/backup/backupplan"
	"github.com/pollux-ha/pollux/cluster/backup/restorepoint"
)

// RestorePoint is a backup, a snapshot or a site copy of a guest.
type RestorePoint = restorepoint.Point

// RestorePoints is the response to GET /api/v1/guests/{name}/restore-points. The guest need not exist.
type RestorePoints struct {
	Points   []RestorePoint `json:"points"` // oldest first
	Warnings []string       `json:"warnings,omitempty"`
}

// ScanRequest adds the backups in a directory to a guest's restore points: POST /api/v1/guests/{name}/scan-backups.
type ScanRequest struct {
	Directory string `json:"directory"` // holds images, or the series folders of a backup plan
	Operator  string `json:"operator,omitempty"`
	DryRun    bool   `json:"dry_run,omitempty"`
}

// StoredGuest is a guest that has backups in a directory.
type StoredGuest = backupplan.StoredGuest

// StoredGuests is the response to GET /api/v1/stored-guests.
type StoredGuests struct {
	Guests   []StoredGuest `json:"guests"` // the most important first
	Warnings []string      `json:"warnings,omitempty"`
}

// StoredGuests lists the guests that have backups in a directory on any host. They need not exist.
func (c *Client) StoredGuests(ctx context.Context, directory string) (*StoredGuests, error) {
	return call[StoredGuests](ctx, c, http.MethodGet, "/stored-guests?directory="+url.QueryEscape(directory), nil)
}

// RestorePoints lists the restore points of a guest, including those on unreachable hosts.
func (c *Client) RestorePoints(ctx context.Context, name string) (*RestorePoints, error) {
	return call[RestorePoints](ctx, c, http.MethodGet, "/guests/"+url.PathEscape(name)+"/restore-points", nil)
}

// ScanBackups makes all hosts search a directory for backups of a guest, and lists the guest's restore points.
func (c *Client) ScanBackups(ctx context.Context, name string, r ScanRequest) (*RestorePoints, error) {
	return call[RestorePoints](ctx, c, http.MethodPost, "/guests/"+url.PathEscape(name)+"/scan-backups", r)
}
