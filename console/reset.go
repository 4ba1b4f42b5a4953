package console

import (
	"context"
	"net/http"
	"net/url"
)

// ResetRequest resets a guest: POST /api/v1/guests/{name}/reset. It does not wait for the guest.
type ResetRequest struct {
	Operator string `json:"operator,omitempty"`
	DryRun   bool   `json:"dry_run,omitempty"`
}

// DumpRequest writes the memory of a halted guest to a new file on its primary's host: POST /api/v1/guests/{name}/dump.
// The primary's status (dump) reports completion.
type DumpRequest struct {
	Path     string `json:"path"`
	Operator string `json:"operator,omitempty"`
	DryRun   bool   `json:"dry_run,omitempty"`
}

// Reset presses a guest's reset button. It does not wait for the guest.
func (c *Client) Reset(ctx context.Context, name string, r ResetRequest) (*Guest, error) {
	return call[Guest](ctx, c, http.MethodPost, "/guests/"+url.PathEscape(name)+"/reset", r)
}

// Dump starts writing the memory of a halted guest to a file on its primary's host. It does not wait.
func (c *Client) Dump(ctx context.Context, name string, r DumpRequest) (*Guest, error) {
	return call[Guest](ctx, c, http.MethodPost, "/guests/"+url.PathEscape(name)+"/dump", r)
}
