package console

import (
	"context"
	"net/http"

	"github.com/pollux-ha/pollux/cluster/health/readiness"
)

// Readiness is the response to GET /api/v1/readiness: whether a failover would succeed now, whether a host may be
// powered off, and which further failures are tolerated.
type Readiness = readiness.Cluster

// Readiness returns which failures the cluster would tolerate now.
func (c *Client) Readiness(ctx context.Context) (*Readiness, error) {
	return call[Readiness](ctx, c, http.MethodGet, "/readiness", nil)
}
