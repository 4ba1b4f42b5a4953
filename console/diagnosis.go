package console

import (
	"context"
	"net/http"
)

// MemoryErrorsRequest reports memory errors that the receiving host's kernel does not count: POST
// /api/v1/memory-errors. They are treated like those that it does count.
type MemoryErrorsRequest struct {
	Module      string `json:"module"` // the reporter's name for it
	Corrected   uint64 `json:"corrected,omitempty"`
	Uncorrected uint64 `json:"uncorrected,omitempty"`
	Operator    string `json:"operator,omitempty"`
	DryRun      bool   `json:"dry_run,omitempty"`
}

// ReportMemoryErrors reports memory errors of the connected host.
func (c *Client) ReportMemoryErrors(ctx context.Context, r MemoryErrorsRequest) error {
	_, err := call[struct{}](ctx, c, http.MethodPost, "/memory-errors", r)
	return err
}
