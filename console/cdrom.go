package console

import (
	"context"
	"net/http"
	"net/url"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// SetCDROMRequest changes the medium in a guest's drive, also while it runs: POST /api/v1/guests/{name}/cdrom.
type SetCDROMRequest struct {
	// Medium is the path of the image on every host of the guest. Empty ejects the medium.
	Medium   string `json:"medium"`
	Operator string `json:"operator,omitempty"`
	DryRun   bool   `json:"dry_run,omitempty"`
	// Drive is 0, or 1 for a guest with drives on SATA.
	Drive int `json:"drive,omitempty"`
	// Bus sets the drive type of a stopped guest. If empty, the guest keeps its drives, or gets those that suit its OS.
	Bus raftstate.Bus `json:"bus,omitempty"`
	// Revision, if set, is the one that the change is based on. If it is no longer current, the error has CodeOutdated.
	Revision string `json:"revision,omitempty"`
}

// SetCDROM changes the medium in a guest's drive.
func (c *Client) SetCDROM(ctx context.Context, name string, r SetCDROMRequest) (*Guest, error) {
	return call[Guest](ctx, c, http.MethodPost, "/guests/"+url.PathEscape(name)+"/cdrom", r)
}
