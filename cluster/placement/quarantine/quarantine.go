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
const proposeAgain = 250 * time.Millisecond

// Deps holds the dependencies that the daemon provides.
type Deps struct {
	Host     string // the daemon's own
	Flapping config.Flapping
	Log      *zap.Logger
	Records  *eventqueue.Recorder
	Tasks    *taskgroup.Group

	// Out lists the quarantined hosts, according to this member's log.
	Out func() []raftstate.Out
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
	p Deps

	mu      sync.Mutex
	faults  *diagnosis.Faults
	telling map[reason]bool // proposals under way
}

type reason struct {
	host string
	kind raftstate.OutKind
}

// New returns a Quarantine.
func New(p Deps) *Quarantine {
	return &Quarantine{p: p, faults: diagnosis.NewFaults(p.Flapping), telling: map[reason]bool{}}
}

// Observe takes the next assignment of a guest that Raft has applied, and returns the previous one. lost is the host
// that has just lost the guest through a fault, or "". Observe proposes to quarantine a host that does so too often.
// Only live entries count. It does not block.
func (c *Quarantine) Follow(a raftstate.Assignment, exists, live bool) (was raftstate.Assignment, lost string) {
	c.mu.Lock()
	was, lost, flapping := c.faults.Take(fencing.Boot(), a, exists, live)
	c.mu.Unlock()
	if flapping {
		c.KeepOut(raftstate.OutFlapping, lost, fmt.Sprintf("it lost guests in %d faults within %v", c.p.Flapping.Faults, c.p.Flapping.Within))
	}
	return was, lost
}

// Impose proposes to quarantine a host, retrying until the cluster has decided. It does not block. It returns false if
// the same proposal is in progress.
func (c *Quarantine) KeepOut(kind raftstate.OutKind, host, why string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	about := reason{host, kind}
	if c.telling[about] {
		return false
	}
	c.telling[about] = c.p.Tasks.Begin(func() {
		c.propose(raftstate.Command{Kind: raftstate.KeepOut, ID: rand.Text(), Out: kind, By: raftstate.ProcessID{Host: c.p.Host}, Other: raftstate.ProcessID{Host: host}, Reason: why})
		c.mu.Lock()
		defer c.mu.Unlock()
		delete(c.telling, about)
	})
	return true
}

func (c *Quarantine) propose(cmd raftstate.Command) {
	for ctx := c.p.Tasks.Context(); ; {
		_, err := c.p.Propose(ctx, cmd)
		if err == nil || !throttle.Sleep(ctx, proposeAgain) {
			return
		}
		c.p.Log.Warn("propose to quarantine a host", zap.String("host", cmd.Other.Host), zap.String("why", string(cmd.Out)), zap.Error(err))
	}
}

// LogChanges writes to the event log which hosts were quarantined or released since the last call. It reports whether
// there were any.
func (c *Quarantine) Tell() (changed bool) {
	out := c.p.Out()
	c.mu.Lock()
	come, gone := c.faults.KeptOut(out)
	c.mu.Unlock()
	for _, o := range come {
		c.p.Log.Warn("a host is quarantined", zap.String("host", o.Host), zap.String("why", string(o.Kind)), zap.String("by", o.By), zap.String("reason", o.Reason))
		c.p.Records.Note(audit.Membership, "", 0, map[string]any{"member": o.Host, "state": "kept out: " + string(o.Kind), "by": o.By, "reason": o.Reason})
	}
	for _, o := range gone {
		c.p.Log.Info("a host was released from quarantine", zap.String("host", o.Host), zap.String("why", string(o.Kind)))
		c.p.Records.Note(audit.Membership, "", 0, map[string]any{"member": o.Host, "state": "not kept out any more: " + string(o.Kind)})
	}
	return len(come)+len(gone) > 0
}

// On returns the quarantine entries of a host.
func (c *Quarantine) On(host string) []raftstate.Out {
	return slices.DeleteFunc(slices.Clone(c.p.Out()), func(o raftstate.Out) bool { return o.Host != host })
}

// Maintenance returns a host's maintenance, if it is in one.
func (c *Quarantine) Maintenance(host string) (maintenance.Host, bool) {
	return maintenance.Of(c.p.Document(maintenance.Kind, host))
}

// Candidate returns what this member knows about a host as the location of a guest, without querying the host. The zero
// assignment stands for any guest.
func (c *Quarantine) Place(a raftstate.Assignment, host string) eligibility.Place {
	p := eligibility.Place{Host: host, Out: c.On(host)}
	if c.p.Unfit != nil {
		p.Unfit = c.p.Unfit(a, host)
	}
	if m, is := c.Maintenance(host); is {
		p.Maintenance = &m
	}
	return p
}

// Ineligible returns why a host is not eligible for a purpose, based on Candidate, or "".
func (c *Quarantine) Bars(a raftstate.Assignment, host string, purpose eligibility.Purpose) string {
	p := c.Place(a, host)
	return p.Bars(purpose)
}
