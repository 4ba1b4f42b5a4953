package console

import (
	"context"
	"net/http"
	"net/url"

	"github.com/pollux-ha/pollux/cluster/placement/replicamove"
)

// SetHostsRequest changes a guest's hosts, even while it runs: POST /api/v1/guests/{name}/hosts. If the replica's host
// is replaced, the disks are first preseeded on the new one. The response waits for that, by default without a timeout.
// The guest is then unprotected until the sync completes, which the response does not wait for.
type SetHostsRequest struct {
	// Hosts are as in the guest's spec: in order of preference.
	Hosts    []string `json:"hosts"`
	Operator string   `json:"operator,omitempty"`
	DryRun   bool     `json:"dry_run,omitempty"`
	Wait
	// Revision, if set, is the one that the change is based on. If it is no longer current, the error has CodeOutdated.
	Revision string `json:"revision,omitempty"`
}

// ReplicaMove is the move of a guest's replica from one host to another.
type ReplicaMove = replicamove.Status

// OldCopy is a directory with disks that a guest no longer needs.
type OldCopy struct {
	Host string `json:"host"`
	Path string `json:"path"`
}

// ReplaceMemberRequest moves all guests of a host to another, and then removes it from the cluster: POST
// /api/v1/members/{name}/replace.
type ReplaceMemberRequest struct {
	By       string `json:"by"`      // the new host, which is a member already
	Confirm  string `json:"confirm"` // the old one's name, typed again
	Operator string `json:"operator,omitempty"`
	DryRun   bool   `json:"dry_run,omitempty"`
}

// Replacement is the result of replacing a host.
type Replacement struct {
	Old    string      `json:"old"`
	New    string      `json:"new"`
	Guests []GuestMove `json:"guests"`
	// Removed is true if the old host is no longer a member. Otherwise Problem gives the reason.
	Removed bool   `json:"removed"`
	Problem string `json:"problem,omitempty"`
	// LostWithIt are the restore points that only the old host stores.
	LostWithIt []string `json:"lost_with_it,omitempty"`
	// Warnings name the backup plans that are re-pinned or stop, and the running operations that are affected.
	Warnings []string `json:"warnings,omitempty"`
}

// GuestMove is the outcome for one guest whose host is replaced.
type GuestMove = replicamove.GuestMove

// SetHosts changes a guest's hosts.
func (c *Client) SetHosts(ctx context.Context, name string, r SetHostsRequest) (*Guest, error) {
	return call[Guest](ctx, c, http.MethodPost, "/guests/"+url.PathEscape(name)+"/hosts", r)
}

// ReplaceMember replaces one host with another.
func (c *Client) ReplaceMember(ctx context.Context, name string, r ReplaceMemberRequest) (*Replacement, error) {
	return call[Replacement](ctx, c, http.MethodPost, "/members/"+url.PathEscape(name)+"/replace", r)
}
