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

// seated notes that this daemon, whose voter leads, has changed who votes: the entry in Raft's log is the record of it.
func (d *Daemon) seated(name string, role pki.Role, votes, lost bool) {
	state := "votes"
	switch {
	case lost:
		state = "has no vote any more: it was away for too long"
	case !votes:
		state = "has no vote any more, and stands by"
	}
	d.records.Note(audit.Membership, "", 0, map[string]any{"member": name, "role": string(role), "state": state})
}

// recordAssignments begins a witness's record of who may run each guest, and returns what takes the decisions. A host records only incidents.
func (d *Daemon) recordAssignments() func(consensus.Decision) {
	if d.isHost() {
		return d.blackBox.Decided
	}
	r := eventqueue.NewAssignments(d.cluster.ID, d.log)
	d.tasks.Begin(func() { r.Run(d.ctx, d.audit, d.events) })
	return func(decision consensus.Decision) {
		r.Take(decision)
		d.blackBox.Decided(decision)
	}
}

// GivenUp tells that the cluster goes on without this machine, by an operator's order. The daemon has nothing to do any more. The error wraps
// consensus.ErrRemoved.
func (d *Daemon) GivenUp() <-chan error { return d.givenUp }

// Stalled tells that this daemon has to be closed and opened anew, because its part in Raft is stuck. Guests don't notice.
func (d *Daemon) Stalled() <-chan error { return d.stalled }

// giveUp ends what runs here. The others may run these guests already: they were told that this machine is off. What
// this machine's log says does not count any more, so nothing is begun either.
func (d *Daemon) giveUp(why error) {
	d.cancel() // from here on nothing is begun any more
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

// killAll ends all processes of guests, and names their guests.
func (d *Daemon) killAll() (guests []string) {
	for _, p := range d.supervisors.Processes() {
		p.Kill()
		guests = append(guests, p.Guest)
	}
	return guests
}
