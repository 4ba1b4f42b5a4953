package console

import (
	"context"
	"net/http"
	"net/url"
)

// SuspendRequest has a guest stand still, and its hosts save its memory: POST /api/v1/guests/{name}/suspend. It answers when all hosts that answer
// have done that.
type SuspendRequest struct {
	Wait
	Operator string `json:"operator,omitempty"`
	DryRun   bool   `json:"dry_run,omitempty"`
}

// ResumeRequest has a suspended guest go on: POST /api/v1/guests/{name}/resume. It answers when the guest runs. Unlike a start it never boots one.
type ResumeRequest struct {
	// Host is where the guest is to go on, if it can; empty: where it ran last.
	Host string `json:"host,omitempty"`
	Wait
	Operator string `json:"operator,omitempty"`
	DryRun   bool   `json:"dry_run,omitempty"`
}

// DiscardMemoryRequest makes a stopped guest of a suspended one: POST /api/v1/guests/{name}/discard-memory.
type DiscardMemoryRequest struct {
	Confirm  string `json:"confirm"` // the guest's name
	Operator string `json:"operator,omitempty"`
	DryRun   bool   `json:"dry_run,omitempty"`
}

// Suspend has a guest stand still, and its hosts save its memory.
func (c *Client) Suspend(ctx context.Context, name string, r SuspendRequest) (*Guest, error) {
	return call[Guest](ctx, c, http.MethodPost, "/guests/"+url.PathEscape(name)+"/suspend", r)
}

// Resume has a suspended guest go on.
func (c *Client) Resume(ctx context.Context, name string, r ResumeRequest) (*Guest, error) {
	return call[Guest](ctx, c, http.MethodPost, "/guests/"+url.PathEscape(name)+"/resume", r)
}

// DiscardMemory gives up the memory of a suspended guest.
func (c *Client) DiscardMemory(ctx context.Context, name string, r DiscardMemoryRequest) (*Guest, error) {
	return call[Guest](ctx, c, http.MethodPost, "/guests/"+url.PathEscape(name)+"/discard-memory", r)
}
