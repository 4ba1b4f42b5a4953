package sitesync

import (
	"context"
	"errors"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/cluster/site"
)

// disconnectUnchecked disconnects the guests that booted without a reply from a site that turns out to have taken over.
// Their clients' writes would be lost. The record stays Unchecked until that has succeeded, so any host retries it, and
// an operator can connect a guest afterwards.
func (h *heartbeat) disconnectUnchecked(ctx context.Context) error {
	var claim *site.Claim
	if h.withContact(h.to, func(c *contact) { claim = c.claim }); claim == nil || !claim.TakenOver && len(claim.Holds) == 0 {
		return nil
	}
	var errs []error
	for _, guest := range h.recorded(h.to) {
		if r := h.record(h.to, guest); !r.Unchecked || !r.TakenOver {
			continue
		}
		err := h.disconnect(ctx, guest)
		if err == nil {
			err = h.update(ctx, h.to, guest, func(r *site.Record) { r.Unchecked = false })
		}
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

func (h *heartbeat) disconnect(ctx context.Context, guest string) error {
	a, _ := h.deps.Node.Guest(guest)
	var change raftstate.Hardware
	for i, nic := range a.Spec.Nets {
		if !nic.Pulled {
			change.Cards = append(change.Cards, raftstate.NICConnectionChange{Card: i, Cable: raftstate.Pulled})
		}
	}
	if len(change.Cards) == 0 || !a.Runs() && a.Desired == raftstate.DesiredStopped {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	if _, err := h.deps.Node.Commit(ctx, raftstate.Command{Kind: raftstate.SetHardware, Guest: guest, Term: a.Term, Hardware: change}); err != nil {
		return err
	}
	h.note(h.to, guest, "disconnected", map[string]any{})
	return nil
}
