// Package guestagent sends commands to guest agents, on whichever host the guests run.
//
// The host that runs a guest reaches its agent through the guest's process. Other members forward commands to that
// host.
package guestagent

import (
	"context"
	"fmt"
	"time"

	"github.com/pollux-ha/pollux/cluster/consensus"
	"github.com/pollux-ha/pollux/cluster/health"
	"github.com/pollux-ha/pollux/cluster/host/qga"
	"github.com/pollux-ha/pollux/cluster/host/supervisor"
	"github.com/pollux-ha/pollux/cluster/host/supervisor/process"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/operations"
	"github.com/pollux-ha/pollux/cluster/peers"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/internal/taskgroup"
)

const (
	// bootTime is how long after its start a guest without an agent counts as up.
	bootTime = ipc.BootTime
	// pingTimeout is how long IsUp waits for each response.
	pingTimeout = 3 * time.Second
)

// Deps holds the dependencies that the daemon provides.
type Deps struct {
	Host        string // this one
	Role        pki.Role
	Tasks       *taskgroup.Group // IsUp ends with them
	Node        *consensus.Node
	Supervisors *supervisor.Host
	Peers       *peers.Client
	Reports     *peers.Reports
	Log         *operations.Log
	Signatures  *operations.Signatures
}

// Agents gives access to the agents of all guests.
type Agents struct{ deps Deps }

// New returns an Agents.
func New(p Deps) *Agents { return &Agents{p} }

// request is an agent command that one daemon forwards to another.
type request struct {
	Guest   string `json:"guest"`
	Command string `json:"command"`
	LimitMS int64  `json:"limit_ms,omitempty"` // for a freeze; 0 means process.DefaultFreeze
	// Whole is always set. Until level 6: without it, a member does not respond with a process.AgentReply.
	Whole bool `json:"whole,omitempty"`
	// Term is the guest's, as the other member knows it.
	Term     raftstate.Term `json:"term,omitempty"`
	Operator string         `json:"operator,omitempty"`
}

var agentCall = operations.Call[request]{Name: "agent"}

// Check returns an error if a command can't be sent to a guest's agent. limit is the duration of a freeze, or 0 for the
// default.
func (g *Agents) Check(guest, command string, limit time.Duration) (raftstate.Assignment, error) {
	if err := qga.Check(command); err != nil {
		return raftstate.Assignment{}, fmt.Errorf("%w: %w", errdefs.ErrRefused, err)
	}
	if err := process.CheckFreeze(command, limit); err != nil {
		return raftstate.Assignment{}, err
	}
	return g.deps.Node.FindRunning(guest)
}

// Execute logs an operator's command, sends it to a guest's agent, and returns the reply.
func (g *Agents) Execute(ctx context.Context, guest, command string, limit time.Duration, operator string) (r process.AgentReply, err error) {
	a, err := g.Check(guest, command, limit)
	if err != nil {
		return r, err
	}
	var detail map[string]any
	if limit != 0 {
		detail = map[string]any{"limit_seconds": limit.Seconds()}
	}
	if err := g.deps.Log.Record(ctx, operator, guest, "agent "+command, detail); err != nil {
		return r, err
	}
	return g.ask(ctx, a, request{Guest: guest, Command: command, LimitMS: limit.Milliseconds(), Operator: operator})
}

// ask sends a command to the agent of a running guest, on whichever host.
func (g *Agents) ask(ctx context.Context, a raftstate.Assignment, q request) (r process.AgentReply, err error) {
	host := a.Primary.Host
	if host == g.deps.Host {
		return g.askLocal(ctx, q)
	}
	if _, ok := g.deps.Node.Member(host); !ok {
		return r, errdefs.NoMember(host)
	}
	q.Whole, q.Term = true, a.Term
	if err := agentCall.Send(ctx, g.deps.Signatures, g.deps.Peers.Command, host, q, &r); err != nil {
		return r, fmt.Errorf("query %s: %w", host, err)
	}
	return r, nil
}

// Answer handles another member's command for an agent on this host.
func (g *Agents) Answer(ctx context.Context, from pki.Peer, body []byte) (any, error) {
	q, giver, err := agentCall.Receive(g.deps.Signatures, from, body)
	if err != nil {
		return nil, err
	}
	if err := g.deps.Node.WaitTerm(ctx, q.Guest, q.Term); err != nil {
		return nil, errdefs.Behind(err)
	}
	if _, err := g.Check(q.Guest, q.Command, 0); err != nil {
		return nil, err
	}
	switch q.Command {
	case "freeze", "thaw", "shutdown": // the others are read-only, and some run every few seconds
		if err := g.deps.Log.RecordFor(ctx, giver, q.Guest, "agent "+q.Command, map[string]any{}, q.Command == "freeze"); err != nil {
			return nil, err
		}
	}
	return g.askLocal(ctx, q)
}

// askLocal sends a command to the agent of a guest that runs on this host.
func (g *Agents) askLocal(ctx context.Context, q request) (r process.AgentReply, err error) {
	if g.deps.Role != pki.RoleHost {
		return r, errdefs.ErrNoGuests
	}
	a, err := g.deps.Node.FindRunning(q.Guest)
	if err != nil {
		return r, err
	}
	p := g.deps.Supervisors.Supervisor(q.Guest).Process(a.Primary)
	if a.Primary.Host != g.deps.Host || p == nil || !p.Ready() {
		return r, fmt.Errorf("%w: the guest's process is not on this host", errdefs.ErrUnreachable)
	}
	return p.Agent(ctx, q.Command, time.Duration(q.LimitMS)*time.Millisecond)
}

// IsUp reports whether a guest has booted: its agent responds, or it has run for bootTime. watched is how long it has
// been observed to run.
func (g *Agents) IsUp(a raftstate.Assignment, watched time.Duration) bool {
	return g.Responds(a) || g.age(a, watched) >= bootTime
}

// Responds reports whether a guest's agent answers a ping.
func (g *Agents) Responds(a raftstate.Assignment) bool {
	ctx, cancel := context.WithTimeout(g.deps.Tasks.Context(), pingTimeout)
	defer cancel()
	_, err := g.ask(ctx, a, request{Guest: a.Guest, Command: "ping"})
	return err == nil
}

// age returns how long a guest's process has existed, or at least has been observed. It is 0 if the host does not
// respond, and during a restart in a process that was the guest's mirror.
func (g *Agents) age(a raftstate.Assignment, watched time.Duration) time.Duration {
	info, err := g.deps.Reports.Of(g.deps.Tasks.Context(), a.Primary.Host, pingTimeout)
	if err != nil {
		return 0
	}
	for _, p := range info.Processes {
		if p.ProcessID == a.Primary && p.Status != nil && p.Status.Role == ipc.RolePrimary && !health.Restarts(&a, p.Status) {
			return max(watched, time.Duration(p.AgeSeconds*float64(time.Second)))
		}
	}
	return 0
}
