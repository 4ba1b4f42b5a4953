package console

import (
	"context"
	"net/http"
	"net/url"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// SetHardwareRequest changes what a guest is made of: POST /api/v1/guests/{name}/hardware. What is missing or 0 stays as it is. While the guest runs,
// disks can become larger, network cards can change their bridge and lose their cable, and both can come and go. The rest waits in the
// guest's Assignment until it has stopped.
type SetHardwareRequest struct {
	raftstate.Hardware
	// Revision is the Guest.HardwareRevision that the change is based on. If it is no longer current, the error has CodeOutdated.
	Revision string `json:"revision,omitempty"`
	Operator string `json:"operator,omitempty"`
	DryRun   bool   `json:"dry_run,omitempty"`
	// Reset clears what a given Trust or Identity omits. Otherwise that stays as it is.
	Reset bool `json:"reset,omitempty"`
}

// SetHardware changes what a guest is made of.
func (c *Client) SetHardware(ctx context.Context, name string, r SetHardwareRequest) (*Guest, error) {
	return call[Guest](ctx, c, http.MethodPost, "/guests/"+url.PathEscape(name)+"/hardware", r)
}
