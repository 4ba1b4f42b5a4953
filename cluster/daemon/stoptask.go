package daemon

import (
	"context"

	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/cluster/operations"
	"github.com/pollux-ha/pollux/cluster/pki"
)

// stopCall is the name of the RPC, and the operation's `what` in the event log.
const stopCall = "stop-task"

// stopRequest asks a member to stop a multi-step operation that it is running.
type stopRequest struct {
	Task     string `json:"task"`
	Operator string `json:"operator,omitempty"`
}

func (d *Daemon) stopTaskCall() operations.Call[stopRequest] {
	return operations.Call[stopRequest]{Name: stopCall, Roles: func(o stopRequest) []auth.Role { return d.operators.StopRoles(o.Task) }}
}

// StopTask makes a member skip the remaining steps of an operation that it is running.
func (d *Daemon) StopTask(ctx context.Context, member, id, operator string) error {
	o := stopRequest{Task: id, Operator: operations.Name(operator)}
	d.operators.RecordAnyway(ctx, operator, "", stopCall, map[string]any{"task": id})
	if member == d.name {
		return d.operators.Stop(ctx, id, o.Operator)
	}
	return d.stopTaskCall().Send(ctx, d.signatures, d.peers.Command, member, o, &struct{}{})
}

func (d *Daemon) answerStop(ctx context.Context, from pki.Peer, body []byte) (any, error) {
	o, g, err := d.stopTaskCall().Receive(d.signatures, from, body)
	if err != nil {
		return nil, err
	}
	_ = d.operators.RecordFor(ctx, g, "", stopCall, map[string]any{"task": o.Task}, false) // cannot fail, because it does not wait
	return struct{}{}, d.operators.Stop(ctx, o.Task, g.Actor())
}
