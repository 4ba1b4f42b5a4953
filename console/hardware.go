package console

import (
	"context"
	"net/http"
	"net/url"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// SetHardwareRequest changes a guest's virtual hardware: POST /api/v1/guests/{name}/hardware. Omitted and zero fields
// are unchanged. While the guest runs, disks can grow, NICs can change bridge and be disconnected, and both can be
// added and removed. Other changes are pending in the guest's Assignment until it stops.
type SetHardwareRequest struct {
	raftstate.Hardware
	// Revision is the Guest.HardwareRevision that the change is based on. If it is no longer current, the error has CodeOutdated.
	Revision string `json:"revision,omitempty"`
	Operator string `json:"operator,omitempty"`
	DryRun   bool   `json:"dry_run,omitempty"`
	// Reset clears what a given Trust or Identity omits. Otherwise that stays as it is.
	Reset bool `json:"reset,omitempty"`
}

// SetHardware changes a guest's virtual hardware.
func (c *Client) SetHardware(ctx context.Context, name string, r SetHardwareRequest) (*Guest, error) {
	return call[Guest](ctx, c, http.MethodPost, "/guests/"+url.PathEscape(name)+"/hardware", r)
}
