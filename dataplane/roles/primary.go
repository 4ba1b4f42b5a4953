package roles

import (
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/cluster/incident"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/lockstep"
	"github.com/pollux-ha/pollux/lockstep/multipath"
	"github.com/pollux-ha/pollux/lockstep/primaryfsm"
	"github.com/pollux-ha/pollux/replica/replicafsm"
)

// primarySide adapts Roles to lockstep.Host.
type primarySide Roles

var _ lockstep.Host = (*primarySide)(nil)

func (h *primarySide) Propose(c raftstate.Command) {
	r := (*Roles)(h)
	if c.Kind != raftstate.Confirm && c.Kind != raftstate.Mark { // these two change no role
		r.mu.Lock()
		if e := r.evacuation.Load(); e != nil && e.primaryTerm == r.applied.PrimaryTerm && c.Kind == raftstate.Switchover {
			c = incident.AsEvacuation(c, e.cause, e.why)
		}
		r.lastProposal = c
		r.mu.Unlock()
	}
	r.cfg.Propose(c)
}

func (h *primarySide) WriteMarker(t raftstate.Term) {
	r := (*Roles)(h)
	r.mu.Lock()
	e, epoch := r.engine, r.last
	r.mu.Unlock()
	go func() {
		if err := r.cfg.Store.WriteMarker(t, epoch); err != nil {
			r.log.Error("write the disk marker", zap.Error(err))
			return // the store has failed, and reports that itself
		}
		r.cfg.Events.Note(audit.DiskMark, map[string]any{"state": "current", "marker_term": uint64(t), "epoch": uint64(epoch)})
		e.MarkerDurable(t)
	}()
}

func (h *primarySide) Refused(why string) { (*Roles)(h).Refused(why) }

func (h *primarySide) Ended(o primaryfsm.Outcome, a raftstate.Assignment, why string) {
	r := (*Roles)(h)
	r.log.Info("the primary's side has ended", zap.Stringer("outcome", o), zap.Uint64("term", uint64(a.Term)), zap.String("why", why))
	r.cfg.Changed("")
	if o == primaryfsm.Failed || o == primaryfsm.Lost && a.Primary == r.cfg.Self {
		// The replica's side will see no other primary, so it would not end this process by itself.
		go r.side.Step(replicafsm.Failed{Err: why})
	}
}

func (h *primarySide) LinkChanged(l ipc.Link) {
	kind := audit.Fault
	if l.State == string(multipath.Good) {
		kind = audit.Heal
	}
	h.cfg.Events.Note(kind, map[string]any{"what": "link", "address": l.Address, "state": l.State, "reason": l.Detail})
}

func (h *primarySide) Changed() { h.cfg.Changed("") }

// Healed logs the repair of a page.
func (h *primarySide) Healed(page int, took time.Duration) {
	h.cfg.Events.Note(audit.Heal, map[string]any{"what": "memory", "page": page, "us": took.Microseconds(), incident.Key: incident.MarkMemoryRepair})
	h.cfg.Changed("")
}

// ReplicaLost logs the pages that the replica has requested again.
func (h *primarySide) ReplicaLost(pages []uint32, differs bool) {
	h.replicaRepaired(incident.MarkMemoryRepair, map[string]any{"what": "replica-memory", "pages": pages, "reason": lossReason(differs)})
}

// ReplicaDiskLost logs the disk ranges that the replica has requested again.
func (h *primarySide) ReplicaDiskLost(disk int, ranges []checkpoint.BlockRange, differs bool) {
	h.replicaRepaired(incident.MarkDiskRepair, map[string]any{"what": "replica-disk", "disk": disk, "ranges": ranges, "reason": lossReason(differs)})
}

func (h *primarySide) replicaRepaired(mark incident.Mark, detail map[string]any) {
	if a, _ := (*Roles)(h).Applied(); a.Mode == raftstate.Protected { // otherwise it is a part of the resync
		detail[incident.Key], detail["target"] = mark, a.Replica.Host
	}
	h.cfg.Events.Note(audit.Heal, detail)
	h.cfg.Changed("")
}

func lossReason(differs bool) string {
	if differs {
		return "differs"
	}
	return "damaged"
}
