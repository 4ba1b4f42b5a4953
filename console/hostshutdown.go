package console

import (
	"context"
	"net/http"
)

// HostShutdownRequest stops the guests' processes on the receiving host, which is about to be powered off: POST
// /api/v1/host-shutdown. It responds when no guest runs there any more, or with CodeTimeout after WaitSeconds, in which
// case the shutdown continues.
type HostShutdownRequest struct {
	Confirm  string `json:"confirm"` // the host's name, typed again
	Operator string `json:"operator,omitempty"`
	Wait
	DryRun bool `json:"dry_run,omitempty"`
}

// HostShutdown is the response to a HostShutdownRequest.
type HostShutdown struct {
	Host string `json:"host"`
	// Guests has the outcome for each guest that ran there.
	Guests map[string]string `json:"guests"`
}

// HostShutdown stops the guests' processes on the connected host.
func (c *Client) HostShutdown(ctx context.Context, r HostShutdownRequest) (*HostShutdown, error) {
	return call[HostShutdown](ctx, c, http.MethodPost, "/host-shutdown", r)
}
