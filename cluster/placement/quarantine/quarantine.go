// Package quarantine keeps replicas away from hosts that can't be trusted with one: a host that has lost guests
// repeatedly, or whose hardware is about to fail. An operator ends the quarantine with a reset. Package stonith
// quarantines hosts in the same way while they are fenced. Replicas also avoid hosts in maintenance.
//
// Every daemon, including a witness's, has one Quarantine, and asks it where replicas may go.
//
//	an applied entry         -> Observe, which counts faults and may propose a quarantine
//	too many memory errors   -> Impose
//	the daemon's loop        -> LogChanges, which writes quarantines to the event log
//	assigning a guest        -> Candidate, Ineligible: package eligibility decides
//
// The cluster decides which hosts are quarantined. A Quarantine only proposes it.
package quarantine

import (
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/events/eventqueue"
	"github.com/pollux-ha/pollux/cluster/health/diagnosis"
	"github.com/pollux-ha/pollux/cluster/maintenance"
	"github.com/pollux-ha/pollux/cluster/placement/eligibility"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/cluster/raftstate/docstore"
	"github.com/pollux-ha/pollux/fencing"
	"github.com/pollux-ha/pollux/internal/taskgroup"
	"github.com/pollux-ha/pollux/internal/throttle"
)

// retryDelay is the delay after a proposal that has not reached a quorum.
const retryDelay = 250 * time.Millisecond

// Deps holds the dependencies that the daemon provides.
type Deps struct {
	Host     string // the daemon's own
	Flapping config.Flapping
	Log      *zap.Logger
	Records  *eventqueue.Recorder
	Tasks    *taskgroup.Group

	// Out lists the quarantined hosts, according to this member's log.
	Out func() []raftstate.Quarantine
	// Unfit returns why a host's CPU can't run a guest, or "".
	Unfit func(a raftstate.Assignment, host string) string
	// Document returns a replicated document, according to this member's log.
	Document func(kind, name string) docstore.Document
	// Propose submits a command to Raft and returns the verdict.
	Propose func(context.Context, raftstate.Command) (raftstate.Verdict, error)
}

// Quarantine is one member's part in quarantining hosts. Every member counts faults, and the first to count enough
// proposes.
type Quarantine struct {
	deps Deps

	mu        sync.Mutex
	faults    *diagnosis.Faults
	proposing map[reason]bool // proposals under way
}

type reason struct {
	host string
	kind raftstate.QuarantineKind
}

// New returns a Quarantine.
func New(p Deps) *Quarantine {
	return &Quarantine{deps: p, faults: diagnosis.NewFaults(p.Flapping), proposing: map[reason]bool{}}
}

// Observe takes the next assignment of a guest that Raft has applied, and returns the previous one. lost is the host
// that has just lost the guest through a fault, or "". Observe proposes to quarantine a host that does so too often.
// Only live entries count. It does not block.
func (c *Quarantine) Observe(a raftstate.Assignment, exists, live bool) (was raftstate.Assignment, lost string) {
	c.mu.Lock()
	was, lost, flapping := c.faults.Update(fencing.Boot(), a, exists, live)
	c.mu.Unlock()
	if flapping {
		c.Impose(raftstate.QuarantineFlapping, lost, fmt.Sprintf("it lost guests in %d faults within %v", c.deps.Flapping.Faults, c.deps.Flapping.Within))
	}
	return was, lost
}

// Impose proposes to quarantine a host, retrying until the cluster has decided. It does not block. It returns false if
// the same proposal is in progress.
func (c *Quarantine) Impose(kind raftstate.QuarantineKind, host, why string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	about := reason{host, kind}
	if c.proposing[about] {
		return false
	}
	c.proposing[about] = c.deps.Tasks.Go(func() {
		c.propose(raftstate.Command{Kind: raftstate.QuarantineHost, ID: rand.Text(), Out: kind, By: raftstate.ProcessID{Host: c.deps.Host}, Other: raftstate.ProcessID{Host: host}, Reason: why})
		c.mu.Lock()
		defer c.mu.Unlock()
		delete(c.proposing, about)
	})
	return true
}

func (c *Quarantine) propose(cmd raftstate.Command) {
	for ctx := c.deps.Tasks.Context(); ; {
		_, err := c.deps.Propose(ctx, cmd)
		if err == nil || !throttle.Sleep(ctx, retryDelay) {
			return
		}
		c.deps.Log.Warn("propose to quarantine a host", zap.String("host", cmd.Other.Host), zap.String("why", string(cmd.Out)), zap.Error(err))
	}
}

// LogChanges writes to the event log which hosts were quarantined or released since the last call. It reports whether
// there were any.
func (c *Quarantine) LogChanges() (changed bool) {
	out := c.deps.Out()
	c.mu.Lock()
	added, removed := c.faults.UpdateQuarantine(out)
	c.mu.Unlock()
	for _, o := range added {
		c.deps.Log.Warn("a host is quarantined", zap.String("host", o.Host), zap.String("why", string(o.Kind)), zap.String("by", o.By), zap.String("reason", o.Reason))
		c.deps.Records.Note(audit.Membership, "", 0, map[string]any{"member": o.Host, "state": "kept out: " + string(o.Kind), "by": o.By, "reason": o.Reason})
	}
	for _, o := range removed {
		c.deps.Log.Info("a host was released from quarantine", zap.String("host", o.Host), zap.String("why", string(o.Kind)))
		c.deps.Records.Note(audit.Membership, "", 0, map[string]any{"member": o.Host, "state": "not kept out any more: " + string(o.Kind)})
	}
	return len(added)+len(removed) > 0
}

// On returns the quarantine entries of a host.
func (c *Quarantine) On(host string) []raftstate.Quarantine {
	return slices.DeleteFunc(slices.Clone(c.deps.Out()), func(o raftstate.Quarantine) bool { return o.Host != host })
}

// Maintenance returns a host's maintenance, if it is in one.
func (c *Quarantine) Maintenance(host string) (maintenance.Host, bool) {
	return maintenance.Of(c.deps.Document(maintenance.Kind, host))
}

// Candidate returns what this member knows about a host as the location of a guest, without querying the host. The zero
// assignment stands for any guest.
func (c *Quarantine) Candidate(a raftstate.Assignment, host string) eligibility.Candidate {
	p := eligibility.Candidate{Host: host, Out: c.On(host)}
	if c.deps.Unfit != nil {
		p.Unfit = c.deps.Unfit(a, host)
	}
	if m, is := c.Maintenance(host); is {
		p.Maintenance = &m
	}
	return p
}

// Ineligible returns why a host is not eligible for a purpose, based on Candidate, or "".
func (c *Quarantine) Ineligible(a raftstate.Assignment, host string, purpose eligibility.Purpose) string {
	p := c.Candidate(a, host)
	return p.Ineligible(purpose)
}
