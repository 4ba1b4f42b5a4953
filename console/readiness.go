package console

import (
	"context"
	"net/http"

	"github.com/pollux-ha/pollux/cluster/health/readiness"
)

// Readiness is the answer to GET /api/v1/readiness: would a takeover succeed now, may a host be switched off, what may fail next.
type Readiness = readiness.Cluster

// Readiness tells what may fail now without harm.
func (c *Client) Readiness(ctx context.Context) (*Readiness, error) {
	return call[Readiness](ctx, c, http.MethodGet, "/readiness", nil)
}
