package console

import (
	"context"
	"net/http"
	"net/url"

	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// Fencing is the answer to GET /api/v1/fence: the asked host's fence devices and watchdog, what became of its last
// fencings, and the hosts that the cluster keeps out. Devices are told without their parameters.
type Fencing = hostinfo.Fencing

// FenceDevice is one host's power, as the asked host can see it.
type FenceDevice = hostinfo.FenceDevice

// FenceTestRequest asks a fence device for its host's power: POST /api/v1/fence/test. A device that does not answer
// is told in the answer's error.
type FenceTestRequest struct {
	Host string `json:"host"`
	// Off powers the host off first; it needs Confirm. The answer comes once the device has confirmed it.
	Off bool `json:"off,omitempty"`
	// EvenPrimary extends Off to a host that is the primary of a guest.
	EvenPrimary bool   `json:"even_primary,omitempty"`
	Confirm     string `json:"confirm,omitempty"` // the host's name, typed again
	Operator    string `json:"operator,omitempty"`
	DryRun      bool   `json:"dry_run,omitempty"`
}

// ResetMemberRequest lets a host that is kept out in again: POST /api/v1/members/{name}/reset.
type ResetMemberRequest struct {
	Operator string `json:"operator,omitempty"`
	DryRun   bool   `json:"dry_run,omitempty"`
}

// Fencing tells of the asked host's fencing.
func (c *Client) Fencing(ctx context.Context) (*Fencing, error) {
	return call[Fencing](ctx, c, http.MethodGet, "/fence", nil)
}

// TestFence asks a fence device, or orders it.
func (c *Client) TestFence(ctx context.Context, r FenceTestRequest) (*FenceDevice, error) {
	return call[FenceDevice](ctx, c, http.MethodPost, "/fence/test", r)
}

// ResetMember lets a host that is kept out in again. The answer is what it was kept out for.
func (c *Client) ResetMember(ctx context.Context, name string, r ResetMemberRequest) ([]raftstate.Out, error) {
	out, err := call[[]raftstate.Out](ctx, c, http.MethodPost, "/members/"+url.PathEscape(name)+"/reset", r)
	if err != nil {
		return nil, err
	}
	return *out, nil
}
