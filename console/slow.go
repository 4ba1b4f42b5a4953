package console

import (
	"context"
	"net/http"
	"net/url"
)

// SetSlowRequest sets what happens when a guest's replica can't keep up: POST /api/v1/guests/{name}/on-slow-replica.
type SetSlowRequest struct {
	// DropReplicaMS is how long the guest waits before it temporarily runs solo, as in its spec. 0 means forever.
	DropReplicaMS uint32 `json:"drop_replica_ms"`
	// MirrorAfterMS is the alternative: how long it waits until it falls back to mirror mode for a while.
	MirrorAfterMS uint32 `json:"mirror_after_ms,omitempty"`
	Operator      string `json:"operator,omitempty"`
	DryRun        bool   `json:"dry_run,omitempty"`
	// Revision, if set, is the one that the change is based on. If it is no longer current, the error has CodeOutdated.
	Revision string `json:"revision,omitempty"`
}

// SetSlow sets what happens when a guest's replica can't keep up.
func (c *Client) SetSlow(ctx context.Context, name string, r SetSlowRequest) (*Guest, error) {
	return call[Guest](ctx, c, http.MethodPost, "/guests/"+url.PathEscape(name)+"/on-slow-replica", r)
}
