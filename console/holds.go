package console

import (
	"context"
	"net/http"

	"github.com/pollux-ha/pollux/cluster/backup/retention"
)

// Hold stops the deletion of a guest's restore points, or of all.
type Hold = retention.Hold

// Holds is the response to GET /api/v1/holds, and to placing or releasing one.
type Holds struct {
	Holds    []Hold   `json:"holds"`
	Warnings []string `json:"warnings,omitempty"`
}

// HoldRequest places or releases a hold. Exactly one of Guest and All is set.
type HoldRequest struct {
	Guest    string `json:"guest,omitempty"`
	All      bool   `json:"all,omitempty"`
	Reason   string `json:"reason,omitempty"`
	Operator string `json:"operator,omitempty"`
	DryRun   bool   `json:"dry_run,omitempty"`
}

// Holds lists the holds on restore points.
func (c *Client) Holds(ctx context.Context) (*Holds, error) {
	return call[Holds](ctx, c, http.MethodGet, "/holds", nil)
}

// PlaceHold stops the deletion of restore points.
func (c *Client) PlaceHold(ctx context.Context, r HoldRequest) (*Holds, error) {
	return call[Holds](ctx, c, http.MethodPost, "/holds", r)
}

// ReleaseHold lets retention delete restore points again.
func (c *Client) ReleaseHold(ctx context.Context, r HoldRequest) (*Holds, error) {
	return call[Holds](ctx, c, http.MethodPost, "/holds/release", r)
}
