package console

import (
	"context"
	"net/http"
	"net/url"

	"github.com/pollux-ha/pollux/cluster/ipc"
)

// FaultRequest injects a fault into a guest for testing: POST /api/v1/guests/{name}/fault. It does not wait for the
// effect.
type FaultRequest struct {
	Fault string `json:"fault"` // "memory", "disk", "link" or "process"
	// Disk describes a disk fault. Page, State, Quiet and Copy describe a memory fault.
	Disk *ipc.DiskFault `json:"disk,omitempty"`
	// Link describes a fault of the links to the peer.
	Link *ipc.LinkFault `json:"link,omitempty"`
	// Process describes a fault of the process that holds the copy.
	Process *ipc.ProcessFault `json:"process,omitempty"`
	// Page is the index of a page of guest memory; nil: one that the host chooses.
	Page  *int   `json:"page,omitempty"`
	State string `json:"state,omitempty"` // "clean" or "dirty" since the last checkpoint; empty: as it is
	Quiet bool   `json:"quiet,omitempty"` // the fault is detected only when the page is accessed
	Copy  string `json:"copy,omitempty"`  // the target: "primary" (the default) or "replica"
	// Confirm is the guest's name, typed again: needed for a guest that is not a test guest.
	Confirm  string `json:"confirm,omitempty"`
	Operator string `json:"operator,omitempty"`
	DryRun   bool   `json:"dry_run,omitempty"`
}

// Fault injects a fault into a guest. It does not wait for the effect.
func (c *Client) Fault(ctx context.Context, name string, r FaultRequest) (*Guest, error) {
	return call[Guest](ctx, c, http.MethodPost, "/guests/"+url.PathEscape(name)+"/fault", r)
}
