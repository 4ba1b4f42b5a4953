package console

import (
	"context"
	"net/http"
	"net/url"
)

// SuspendRequest pauses a guest and saves its memory on its hosts: POST /api/v1/guests/{name}/suspend. It responds when
// all reachable hosts have done so.
type SuspendRequest struct {
	Wait
	Operator string `json:"operator,omitempty"`
	DryRun   bool   `json:"dry_run,omitempty"`
}

// ResumeRequest resumes a suspended guest: POST /api/v1/guests/{name}/resume. It responds when the guest runs. Unlike a
// start, it never boots the guest.
type ResumeRequest struct {
	// Host is the preferred host; empty: where the guest last ran.
	Host string `json:"host,omitempty"`
	Wait
	Operator string `json:"operator,omitempty"`
	DryRun   bool   `json:"dry_run,omitempty"`
}

// DiscardMemoryRequest turns a suspended guest into a stopped one: POST /api/v1/guests/{name}/discard-memory.
type DiscardMemoryRequest struct {
	Confirm  string `json:"confirm"` // the guest's name
	Operator string `json:"operator,omitempty"`
	DryRun   bool   `json:"dry_run,omitempty"`
}

// Suspend pauses a guest and saves its memory on its hosts.
func (c *Client) Suspend(ctx context.Context, name string, r SuspendRequest) (*Guest, error) {
	return call[Guest](ctx, c, http.MethodPost, "/guests/"+url.PathEscape(name)+"/suspend", r)
}

// Resume resumes a suspended guest.
func (c *Client) Resume(ctx context.Context, name string, r ResumeRequest) (*Guest, error) {
	return call[Guest](ctx, c, http.MethodPost, "/guests/"+url.PathEscape(name)+"/resume", r)
}

// DiscardMemory discards the saved memory of a suspended guest.
func (c *Client) DiscardMemory(ctx context.Context, name string, r DiscardMemoryRequest) (*Guest, error) {
	return call[Guest](ctx, c, http.MethodPost, "/guests/"+url.PathEscape(name)+"/discard-memory", r)
}
