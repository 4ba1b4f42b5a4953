package guests

import (
	"fmt"
	"path/filepath"
	"slices"

	"github.com/pollux-ha/pollux/cluster/net/netmap"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

// isolateCopy disconnects a new guest whose original runs or is meant to. A copy has the original's static IP
// addresses, so it would take that guest's clients and acknowledge their writes.
func (r *Restores) isolateCopy(p *Plan, w RestoreOptions, bridges netmap.Bridges) {
	why := ""
	if !w.Isolated && !w.Connected {
		why = r.liveOriginal(p, bridges)
	}
	if !w.Isolated && why == "" || len(p.Spec.Nets) == 0 {
		return
	}
	for i := range p.Spec.Nets { // all of them: over another network the copy would act as the original
		p.Spec.Nets[i].Pulled = true
	}
	p.Isolated = true
	if why != "" {
		p.Notes = append(p.Notes, "it is disconnected from its networks because "+why+" and may have the same IP addresses")
	}
}

// liveOriginal describes the original that a new guest would compete with, or returns "".
func (r *Restores) liveOriginal(p *Plan, bridges netmap.Bridges) string {
	for a := range r.p.Node.EachGuest() {
		original := a.Guest == p.From.Guest || p.Found.Description != nil && p.Found.Description.UUID == r.catalog.Owner(*a).UUID
		if original && (a.Runs() || a.Desired != raftstate.DesiredStopped || a.Suspended.Active()) && sharesNetwork(bridges, p.Spec.Nets, a) {
			return fmt.Sprintf("%s is in service there", textfmt.Text(a.Guest))
		}
	}
	for _, t := range r.catalog.Sites() {
		if t.From == nil || !t.TakenOver.IsZero() {
			continue
		}
		if rel, err := filepath.Rel(filepath.Join(t.From.Directory, t.Name), p.From.Directory); err == nil && filepath.IsLocal(rel) {
			return "the original belongs to the site " + textfmt.Text(t.Name)
		}
	}
	return ""
}

func sharesNetwork(bridges netmap.Bridges, nics []raftstate.NetSpec, a *raftstate.Assignment) bool {
	theirs := slices.Concat(a.Spec.Nets, a.Next().Nets)
	return slices.ContainsFunc(nics, func(n raftstate.NetSpec) bool {
		return !n.Pulled && slices.ContainsFunc(theirs, func(o raftstate.NetSpec) bool { return bridges.Overlap(n, o) })
	})
}
