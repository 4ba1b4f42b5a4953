// Package guests does what operators order about guests.
//
//	Register  makes and deletes guests, and changes their settings
//	Control   starts, stops and resets them, and has them change hosts with their replicas
//	Places    gives a guest other hosts, and moves its replica there
//
// Invariants. What an order changes is a command to the cluster, or an order to the host that runs the guest: nothing is kept here. An order is in
// the event log before it is carried out; only a stop does not wait for that. Each order that can be refused has a Check, which changes nothing.
package guests

import (
	"context"
	"fmt"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/consensus"
	"github.com/pollux-ha/pollux/cluster/events/eventqueue"
	"github.com/pollux-ha/pollux/cluster/failover/evacuation"
	"github.com/pollux-ha/pollux/cluster/failover/stonith"
	"github.com/pollux-ha/pollux/cluster/guests/cpumodel"
	"github.com/pollux-ha/pollux/cluster/guests/dispatch"
	"github.com/pollux-ha/pollux/cluster/host/supervisor"
	"github.com/pollux-ha/pollux/cluster/net/gossip"
	"github.com/pollux-ha/pollux/cluster/operations"
	"github.com/pollux-ha/pollux/cluster/peers"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/cluster/placement/admission"
	"github.com/pollux-ha/pollux/cluster/placement/quarantine"
)

// waitEvery is how often this member's log is looked at by whoever waits for a change.
const waitEvery = 20 * time.Millisecond

// Deps holds the dependencies that the daemon provides.
type Deps struct {
	Config      *config.Config
	Role        pki.Role // the daemon's own
	Node        *consensus.Node
	Gossip      *gossip.List
	Reports     *peers.Reports
	Log         *operations.Log
	Logger      *zap.Logger // of the daemon
	Orders      *dispatch.Dispatcher
	Hosts       *admission.Hosts
	Processors  *cpumodel.Processors
	Quarantine  *quarantine.Quarantine
	Evacuation  *evacuation.Evacuation
	Fencer      *stonith.Fencer
	Supervisors *supervisor.Host
	Records     *eventqueue.Recorder
}

// tells says whether it makes sense to tell a host something now.
func (p *Deps) tells(host string) bool {
	return host == p.Config.Name || p.Gossip.State(host) == gossip.Alive
}

// give brings an operator's order to the host that has to carry it out.
func (p *Deps) give(ctx context.Context, host string, o dispatch.Order) error {
	o.Operator = operations.Name(o.Operator)
	if err := p.Orders.Give(ctx, host, o); err != nil {
		return fmt.Errorf("send the request to %s: %w", host, err)
	}
	return nil
}
