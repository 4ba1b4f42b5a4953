package daemon

import (
	"context"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/consensus"
	"github.com/pollux-ha/pollux/cluster/events/eventqueue"
	"github.com/pollux-ha/pollux/cluster/pki"
)

// voterChanged logs that this member, as Raft leader, has changed the set of voters. The Raft entry is the
// authoritative record.
func (d *Daemon) voterChanged(name string, role pki.Role, votes, lost bool) {
	state := "votes"
	switch {
	case lost:
		state = "has no vote any more: it was away for too long"
	case !votes:
		state = "has no vote any more, and stands by"
	}
	d.records.Note(audit.Membership, "", 0, map[string]any{"member": name, "role": string(role), "state": state})
}

// recordAssignments returns the callback for Raft's decisions. On a witness it also starts recording every assignment
// in the event log. A host records only incidents.
func (d *Daemon) recordAssignments() func(consensus.Decision) {
	if d.isHost() {
		return d.blackBox.Decided
	}
	r := eventqueue.NewAssignments(d.cluster.ID, d.log)
	d.tasks.Go(func() { r.Run(d.ctx, d.audit, d.events) })
	return func(decision consensus.Decision) {
		r.Add(decision)
		d.blackBox.Decided(decision)
	}
}

// GivenUp returns a channel that receives an error once an operator has removed this member from the cluster. The
// daemon then has nothing left to do. The error wraps consensus.ErrRemoved.
func (d *Daemon) GivenUp() <-chan error { return d.givenUp }

// Stalled returns a channel that receives an error if the Raft node is stuck and the daemon must be closed and
// reopened. Guests are unaffected.
func (d *Daemon) Stalled() <-chan error { return d.stalled }

// handleRemoval kills all guest processes after this member was removed. The other members were told that it is powered
// off, so they may already run those guests. The local log is no longer authoritative, so nothing new is started
// either.
func (d *Daemon) handleRemoval(why error) {
	d.cancel() // no new work starts after this
	d.removed.Store(true)
	d.log.Error("the guests of this machine are stopped", zap.Error(why))
	var events []audit.Event
	for _, guest := range d.killAll() {
		events = append(events, audit.Event{Kind: audit.GuestStop, Guest: guest, Actor: "daemon", Detail: map[string]any{"reason": consensus.ErrRemoved.Error()}})
	}
	events = append(events, audit.Event{Kind: audit.Membership, Actor: "daemon", Detail: map[string]any{"member": d.name, "state": "no member any more", "reason": why.Error()}})
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	for _, e := range events {
		if err := d.audit.Record(ctx, e); err != nil {
			d.log.Error("the event log can't be written", zap.String("kind", string(e.Kind)), zap.Error(err))
		}
	}
	d.givenUp <- why
}

// killAll kills all guest processes and returns the names of their guests.
func (d *Daemon) killAll() (guests []string) {
	for _, p := range d.supervisors.Processes() {
		p.Kill()
		guests = append(guests, p.Guest)
	}
	return guests
}
