// Package peers is how a member speaks with the others. It asks them and gives them orders (Client), knows what they say of themselves (Reports)
// and where the replicas of its guests listen (RemoteProcesses).
package peers

import (
	"context"
	"fmt"

	"github.com/pollux-ha/pollux/cluster/consensus"
	"github.com/pollux-ha/pollux/cluster/net/rpc"
	"github.com/pollux-ha/pollux/internal/errdefs"
)

// Client reaches other members by their names. What they can be asked is in the daemon's calls.
type Client struct {
	node *consensus.Node
	wire *rpc.Client
}

// New makes a client of the members that the node knows.
func New(node *consensus.Node, client *rpc.Client) *Client { return &Client{node, client} }

// Ask puts a question to a member. A question changes nothing there, so it is put again if a kept connection turns out to be dead.
func (c *Client) Ask(ctx context.Context, member, what string, in, out any) error {
	at, err := c.at(member)
	if err != nil {
		return err
	}
	return c.wire.Ask(ctx, at, what, in, out)
}

// Tell gives a member an order, once. An error that wraps rpc.ErrNotSent says that the order did not get there, a *rpc.RPCError is the
// member's answer. After any other error nobody knows whether the order was carried out.
func (c *Client) Tell(ctx context.Context, member, what string, in, out any) error {
	at, err := c.at(member)
	if err != nil {
		return err
	}
	return c.wire.Tell(ctx, at, what, in, out)
}

func (c *Client) at(member string) (string, error) {
	m, ok := c.node.Member(member)
	if !ok {
		return "", &errdefs.UnknownName{Member: member, Err: fmt.Errorf("%w: %q is not a member of the cluster", errdefs.ErrUnreachable, member)} // it may just have joined or left
	}
	return rpc.At(m.Name, m.ClusterAddress), nil
}
