package console

import (
	"context"
	"net/http"
)

// Qualification is the event log's summary of a `pollux qualify` report.
type Qualification struct {
	Verdict  string   `json:"verdict"`
	Summary  string   `json:"summary"`
	Machines []string `json:"machines"`
	Version  string   `json:"version"` // of the binary that made the report
	// File is the report's file, if one was requested. SHA256 is the digest of that file, or else of the printed
	// document.
	File   string `json:"file,omitempty"`
	SHA256 string `json:"sha256"`
}

// QualifiedRequest records a qualification in the receiving host's event log: POST /api/v1/qualifications.
type QualifiedRequest struct {
	Qualification
	Operator string `json:"operator,omitempty"`
	DryRun   bool   `json:"dry_run,omitempty"`
}

// Qualified records a qualification in the connected host's event log.
func (c *Client) Qualified(ctx context.Context, r QualifiedRequest) error {
	_, err := call[struct{}](ctx, c, http.MethodPost, "/qualifications", r)
	return err
}
