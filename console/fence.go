package console

import (
	"context"
	"net/http"
	"net/url"

	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// Fencing is the response to GET /api/v1/fence: the receiving host's fence devices and watchdog, the outcomes of its
// latest fence operations, and the quarantined hosts. Device parameters are omitted.
type Fencing = hostinfo.Fencing

// FenceDevice is one host's power state, as seen by the receiving host.
type FenceDevice = hostinfo.FenceDevice

// FenceTestRequest queries a fence device for its host's power state: POST /api/v1/fence/test. An unresponsive device
// is reported in the response's error field.
type FenceTestRequest struct {
	Host string `json:"host"`
	// Off powers the host off first, and requires Confirm. The response is sent once the device has confirmed it.
	Off bool `json:"off,omitempty"`
	// EvenPrimary extends Off to a host that is the primary of a guest.
	EvenPrimary bool   `json:"even_primary,omitempty"`
	Confirm     string `json:"confirm,omitempty"` // the host's name, typed again
	Operator    string `json:"operator,omitempty"`
	DryRun      bool   `json:"dry_run,omitempty"`
}

// ResetMemberRequest lifts a host's quarantine: POST /api/v1/members/{name}/reset.
type ResetMemberRequest struct {
	Operator string `json:"operator,omitempty"`
	DryRun   bool   `json:"dry_run,omitempty"`
}

// Fencing returns the connected host's fencing status.
func (c *Client) Fencing(ctx context.Context) (*Fencing, error) {
	return call[Fencing](ctx, c, http.MethodGet, "/fence", nil)
}

// TestFence queries a fence device, or powers its host off.
func (c *Client) TestFence(ctx context.Context, r FenceTestRequest) (*FenceDevice, error) {
	return call[FenceDevice](ctx, c, http.MethodPost, "/fence/test", r)
}

// ResetMember lifts a host's quarantine and returns the reasons for it.
func (c *Client) ResetMember(ctx context.Context, name string, r ResetMemberRequest) ([]raftstate.Quarantine, error) {
	out, err := call[[]raftstate.Quarantine](ctx, c, http.MethodPost, "/members/"+url.PathEscape(name)+"/reset", r)
	if err != nil {
		return nil, err
	}
	return *out, nil
}
