package console

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"net/http"
)

// TrialRequest makes the receiving host and another protect a temporary guest for repeated failover tests: POST
// /api/v1/trials. The guest lives as long as the request and is removed when the caller disconnects, so any response is
// an error. It serves the Redis protocol on port 6379.
type TrialRequest struct {
	Name string `json:"name"` // from NewTrialName
	With string `json:"with"` // the other host
	// Bridge is the bridge of its NIC, as guests name it; empty: no NIC.
	Bridge  string `json:"bridge,omitempty"`
	MAC     string `json:"mac,omitempty"`     // of the NIC
	Address string `json:"address,omitempty"` // IPv4 address with prefix length: 169.254.3.4/16
	// Operator names the caller.
	Operator string `json:"operator,omitempty"`
	DryRun   bool   `json:"dry_run,omitempty"`
}

// NewTrialName returns a random, unique guest name for a TrialRequest.
func NewTrialName() string {
	var b [6]byte // short, because it is part of socket paths
	rand.Read(b[:])
	return "qualify-" + hex.EncodeToString(b[:])
}

// Trial runs a trial guest until ctx is done. It returns earlier if the guest can't be created or kept.
func (c *Client) Trial(ctx context.Context, r TrialRequest) error {
	_, err := call[struct{}](ctx, c, http.MethodPost, "/trials", r)
	return err
}
