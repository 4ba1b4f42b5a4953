// Package guests implements the operator's operations on guests.
//
//	Registry    creates and deletes guests, and changes their settings
//	Control     starts, stops and resets them, and switches them over to their replicas
//	Relocator   changes a guest's hosts, and moves its replica
//
// Invariants: The package keeps no state. Every change is a Raft command, or a request to the host that runs the guest.
// An operation is in the event log before it runs; only a stop proceeds if that fails. Each operation that can be
// refused has a Check method, which changes nothing.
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

// pollInterval is how often this member's state is polled while waiting for a change.
const pollInterval = 20 * time.Millisecond

// Deps holds the dependencies that the daemon provides.
type Deps struct {
	Config      *config.Config
	Role        pki.Role // the daemon's own
	Node        *consensus.Node
	Gossip      *gossip.List
	Reports     *peers.Reports
	Log         *operations.Log
	Logger      *zap.Logger // of the daemon
	Dispatcher  *dispatch.Dispatcher
	Hosts       *admission.Hosts
	CPUs        *cpumodel.CPUs
	Quarantine  *quarantine.Quarantine
	Evacuation  *evacuation.Evacuation
	Fencer      *stonith.Fencer
	Supervisors *supervisor.Host
	Records     *eventqueue.Recorder
}

// reachable reports whether a host is this one, or is alive according to gossip.
func (p *Deps) reachable(host string) bool {
	return host == p.Config.Name || p.Gossip.State(host) == gossip.Alive
}

// send delivers an operator's request to the host that must execute it.
func (p *Deps) send(ctx context.Context, host string, o dispatch.Request) error {
	o.Operator = operations.Name(o.Operator)
	if err := p.Dispatcher.Send(ctx, host, o); err != nil {
		return fmt.Errorf("send the request to %s: %w", host, err)
	}
	return nil
}
