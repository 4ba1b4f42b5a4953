package console

import (
	"context"
	"net/http"
	"net/url"

	"github.com/pollux-ha/pollux/cluster/placement/replicamove"
)

// SetHostsRequest gives a guest other hosts, also while it runs: POST /api/v1/guests/{name}/hosts. Where its replica's host leaves, the
// disks are copied to the new one first. The answer waits for that, by default however long it takes. The guest is then without protection until the
// rest has been filled, for which the answer does not wait.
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

// OldCopy is a directory with disks that a guest does not need any more.
type OldCopy struct {
	Host string `json:"host"`
	Path string `json:"path"`
}

// ReplaceMemberRequest gives all guests of a host another one in its place, and then takes it out of the cluster:
// POST /api/v1/members/{name}/replace.
type ReplaceMemberRequest struct {
	By       string `json:"by"`      // the new host, which is a member already
	Confirm  string `json:"confirm"` // the old one's name, typed again
	Operator string `json:"operator,omitempty"`
	DryRun   bool   `json:"dry_run,omitempty"`
}

// Replacement is what has become of a host that is replaced.
type Replacement struct {
	Old    string      `json:"old"`
	New    string      `json:"new"`
	Guests []GuestMove `json:"guests"`
	// Removed says that the old host is no member any more, and Problem why it still is one.
	Removed bool   `json:"removed"`
	Problem string `json:"problem,omitempty"`
	// LostWithIt are the restore points that only the old host stores.
	LostWithIt []string `json:"lost_with_it,omitempty"`
	// Warnings name the backup plans that are re-pinned or stop, and the running operations that are affected.
	Warnings []string `json:"warnings,omitempty"`
}

// GuestMove is what becomes of one guest whose host is replaced.
type GuestMove = replicamove.GuestMove

// SetHosts gives a guest other hosts.
func (c *Client) SetHosts(ctx context.Context, name string, r SetHostsRequest) (*Guest, error) {
	return call[Guest](ctx, c, http.MethodPost, "/guests/"+url.PathEscape(name)+"/hosts", r)
}

// ReplaceMember puts another host into a host's place.
func (c *Client) ReplaceMember(ctx context.Context, name string, r ReplaceMemberRequest) (*Replacement, error) {
	return call[Replacement](ctx, c, http.MethodPost, "/members/"+url.PathEscape(name)+"/replace", r)
}
