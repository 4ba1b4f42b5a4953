package console

import (
	"context"
	"net/http"
	"net/url"

	"github.com/pollux-ha/pollux/cluster/ipc"
)

// FaultRequest has a fault happen to a guest, to see what comes of it: POST /api/v1/guests/{name}/fault. It does not
// wait for what comes of it.
type FaultRequest struct {
	Fault string `json:"fault"` // "memory", "disk", "link" or "process"
	// Disk says how a disk is to fail; those from Page up to Copy are about memory.
	Disk *ipc.DiskFault `json:"disk,omitempty"`
	// Link says how the links to the twin are to fail.
	Link *ipc.LinkFault `json:"link,omitempty"`
	// Process says how the process that holds the copy is to fail.
	Process *ipc.ProcessFault `json:"process,omitempty"`
	// Page is the index of a page of guest memory; nil: one that the host chooses.
	Page  *int   `json:"page,omitempty"`
	State string `json:"state,omitempty"` // "clean" or "dirty" since the last checkpoint; empty: as it is
	Quiet bool   `json:"quiet,omitempty"` // whoever touches the page finds out
	Copy  string `json:"copy,omitempty"`  // whose: "primary" (the default) or "replica"
	// Confirm is the guest's name, typed again: needed for a guest that is not a test guest.
	Confirm  string `json:"confirm,omitempty"`
	Operator string `json:"operator,omitempty"`
	DryRun   bool   `json:"dry_run,omitempty"`
}

// Fault has a fault happen to a guest. It does not wait for what comes of it.
func (c *Client) Fault(ctx context.Context, name string, r FaultRequest) (*Guest, error) {
	return call[Guest](ctx, c, http.MethodPost, "/guests/"+url.PathEscape(name)+"/fault", r)
}
