// Package peers handles a member's communication with the others. Client sends them queries and commands, Reports
// caches what they report about themselves, and RemoteProcesses tracks where the replicas of this host's guests listen.
package peers

import (
	"context"
	"fmt"

	"github.com/pollux-ha/pollux/cluster/consensus"
	"github.com/pollux-ha/pollux/cluster/net/rpc"
	"github.com/pollux-ha/pollux/internal/errdefs"
)

// Client calls other members by name. The daemon registers the available calls.
type Client struct {
	node *consensus.Node
	wire *rpc.Client
}

// New returns a client for the members that node knows.
func New(node *consensus.Node, client *rpc.Client) *Client { return &Client{node, client} }

// Ask sends a query to a member. A query changes nothing there, so it is retried if a pooled connection turns out to be
// dead.
func (c *Client) Ask(ctx context.Context, member, what string, in, out any) error {
	at, err := c.address(member)
	if err != nil {
		return err
	}
	return c.wire.Query(ctx, at, what, in, out)
}

// Command sends a command to a member, at most once. An error that wraps rpc.ErrNotSent means that it did not arrive, and
// a *rpc.RPCError is the member's response. After any other error it is unknown whether the command was carried out.
func (c *Client) Command(ctx context.Context, member, what string, in, out any) error {
	at, err := c.address(member)
	if err != nil {
		return err
	}
	return c.wire.Command(ctx, at, what, in, out)
}

func (c *Client) address(member string) (string, error) {
	m, ok := c.node.Member(member)
	if !ok {
		return "", &errdefs.UnknownName{Member: member, Err: fmt.Errorf("%w: %q is not a member of the cluster", errdefs.ErrUnreachable, member)} // it may just have joined or left
	}
	return rpc.At(m.Name, m.ClusterAddress), nil
}
