package supervisor

import (
	"context"
	"errors"
	"fmt"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/consensus"
	"github.com/pollux-ha/pollux/cluster/host/supervisor/process"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/throttle"
)

// proposeAll proposes commands that only this host can propose. Each has at most one proposal in flight, and is
// proposed again while it still applies.
func (k *Supervisor) proposeAll(ctx context.Context, cmds []raftstate.Command) {
	for _, c := range cmds {
		key := fmt.Sprint(c.Kind, c.By, c.Term, c.NoMarker)
		if k.proposing[key] || len(k.proposing) > 8 {
			continue
		}
		k.proposing[key] = true
		c.ID = consensus.NewID()
		k.propose(ctx, key, c)
	}
}

func (k *Supervisor) propose(ctx context.Context, key string, c raftstate.Command) {
	k.host.Tasks.Go(func() {
		v, err := k.submit(ctx, c)
		if err == nil && !v.Applied {
			k.log.Info("a command was refused", zap.String("kind", string(c.Kind)), zap.Stringer("by", c.By), zap.String("reason", v.Reason))
			throttle.Sleep(ctx, reconcileInterval) // an immediate retry would be rejected too
		}
		k.post(proposalResult{key, v, err})
	})
}

const startKey = "start"

// handleResult processes the outcome of one of the supervisor's proposals.
func (k *Supervisor) handleResult(s proposalResult) {
	if s.key != startKey || errors.Is(s.err, consensus.ErrUnknown) {
		return // after an unknown outcome, the same command is proposed again
	}
	k.startID = ""
	if s.err == nil && s.v.Applied {
		k.started, k.booted = s.v.Assignment.Term, time.Now()
	}
	if s.err == nil && !s.v.Applied {
		k.SetNote("the start was refused: " + s.v.Reason)
		k.starts.failed(time.Now(), "") // transient, because the cluster's state moves on
	}
}

// forwardProposal submits a process's proposal, and sends it the answer.
func (k *Supervisor) forwardProposal(p *process.Process, c raftstate.Command) {
	if why := authorizeProposal(p, c); why != "" {
		k.log.Error("a process made an unauthorized proposal", zap.Stringer("process", p.ProcessID), zap.String("kind", string(c.Kind)), zap.String("reason", why))
		p.Answer(ipc.Answer{ID: c.ID, Unknown: why})
		return
	}
	if k.host.node.Load() == nil {
		p.Answer(ipc.Answer{ID: c.ID, Unknown: "the daemon is starting"})
		return
	}
	k.mu.Lock()
	if k.processProposals[c.ID] || len(k.processProposals) >= maxProcessProposals {
		k.mu.Unlock()
		return // its answer is on the way, or it will retry
	}
	k.processProposals[c.ID] = true
	k.mu.Unlock()
	if c.Kind == raftstate.Stop && !c.Suspend { // a suspended guest would resume at once
		c.Desired = k.afterStop(c.By)
		level, _ := k.host.node.Load().Level()
		c = classifyStop(c, c.Desired != "" || p.AskedToShutDown(maxUpdateTime), level)
	} else if c.Kind == raftstate.Stop {
		level, _ := k.host.node.Load().Level()
		c = classifySuspend(c, level)
	}
	ok := k.host.Tasks.Go(func() {
		begun := time.Now()
		if a, _ := k.host.guest(k.Guest); competesWithFailover(c, a) {
			k.yieldIfLossy()
		}
		v, err := k.submit(k.host.Tasks.Context(), c)
		if err != nil {
			p.Answer(ipc.Answer{ID: c.ID, Unknown: err.Error()})
		} else {
			p.Answer(ipc.Answer{ID: c.ID, Verdict: &v})
		}
		k.log.Info("proposal", zap.String("kind", string(c.Kind)), zap.Stringer("by", c.By), zap.Uint64("term", uint64(c.Term)),
			zap.Bool("applied", v.Applied), zap.String("refused", v.Reason), zap.Duration("took", time.Since(begun)), zap.Error(err))
		k.mu.Lock()
		delete(k.processProposals, c.ID)
		k.mu.Unlock()
		k.Wake()
	})
	if !ok {
		p.Answer(ipc.Answer{ID: c.ID, Unknown: "the daemon is stopping"})
	}
}

const maxProcessProposals = 64

// authorizeProposal returns why p may not propose c, or "" if it may. A process may propose only for itself, for its
// own guest and about its own role.
func authorizeProposal(p *process.Process, c raftstate.Command) string {
	switch {
	case c.Guest != p.Guest:
		return fmt.Sprintf("guest %q is not its own", c.Guest)
	case c.By != p.ProcessID:
		return fmt.Sprintf("%v is not itself", c.By)
	case c.ID == "":
		return "the proposal has no ID"
	case c.Operator != "" || c.AcceptLoss != "" || c.NoMarker || c.Planned || c.Halt != "" || c.SuspendEpoch != 0:
		return "it is not authorized to propose that"
	}
	switch c.Kind {
	case raftstate.Stop, raftstate.Protect, raftstate.Promote, raftstate.GoSolo, raftstate.Surrender, raftstate.Switchover, raftstate.Cancel, raftstate.Mark, raftstate.Confirm, raftstate.SetClock, raftstate.Plug,
		raftstate.DropMemory, raftstate.ProtectMemory:
		return ""
	}
	return fmt.Sprintf("a process may not propose %q", c.Kind)
}
