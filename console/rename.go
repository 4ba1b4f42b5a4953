package console

import (
	"context"
	"net/http"
	"net/url"
)

// RenameRequest gives a stopped guest another name: POST /api/v1/guests/{name}/rename.
type RenameRequest struct {
	NewName  string `json:"new_name"`
	Operator string `json:"operator,omitempty"`
	DryRun   bool   `json:"dry_run,omitempty"`
}

// Rename renames a stopped guest. Its history, restore points, plans and start order follow it.
func (c *Client) Rename(ctx context.Context, name string, r RenameRequest) (*Guest, error) {
	return call[Guest](ctx, c, http.MethodPost, "/guests/"+url.PathEscape(name)+"/rename", r)
}
