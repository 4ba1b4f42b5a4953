package overview

import (
	"context"
	"encoding/json"
	"iter"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/health/readiness"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/cluster/raftstate/docstore"
	"github.com/pollux-ha/pollux/fencing"
	"github.com/pollux-ha/pollux/internal/throttle"
)

// ackKind is the document kind of acknowledgements. Each is named after its alarm's ID.
const ackKind = "acknowledgement"

// ackDocument is the body of such a document.
type ackDocument struct {
	alarms.Acknowledgement
	// Member accepted the acknowledgement, and removes it once the alarm clears. Not every member sees every alarm.
	Member string `json:"member"`
	// Severity is that of the alarm when it was acknowledged. The acknowledgement does not cover a higher one.
	Severity alarms.Severity `json:"severity,omitempty"`
}

// Acknowledge replicates an alarm's acknowledgement to all members. Nil withdraws it.
func (o *Overview) Acknowledge(ctx context.Context, a alarms.Alarm, ack *alarms.Acknowledgement, operator string) error {
	var body any
	if ack != nil {
		body = ackDocument{*ack, o.d.Name(), a.Severity}
	}
	return o.d.Node().Post(ctx, o.d.Node().Document(ackKind, a.ID), body, operator)
}

// Acknowledged returns a copy of the alarms with their current acknowledgements.
func (o *Overview) Acknowledged(all []alarms.Alarm) []alarms.Alarm {
	return applyAcks(all, o.d.Node().Documents(ackKind))
}

func applyAcks(all []alarms.Alarm, documents []docstore.Document) []alarms.Alarm {
	ack := map[string]*ackDocument{}
	for _, d := range documents {
		var a ackDocument
		if json.Unmarshal(d.Body, &a) == nil {
			ack[d.Name] = &a
		}
	}
	all = slices.Clone(all)
	for i := range all {
		all[i].Acknowledged = nil
		if a := ack[all[i].ID]; a != nil && !all[i].Severity.IsWorse(a.Severity) {
			all[i].Acknowledged = &a.Acknowledgement
		}
	}
	return all
}

// pollAlarms evaluates the alarms four times per clearing delay until ctx is done, so that their start times are known
// even if no client asks. It removes the acknowledgements of cleared alarms.
func (o *Overview) pollAlarms(ctx context.Context) {
	for throttle.Sleep(ctx, o.d.Alarms().ClearAfter/4) {
		if !o.d.Reports().Oversees() && len(o.ownedAcks()) == 0 {
			continue // the overseers supply the start times
		}
		o.RefreshIncidents(time.Second) // status requests wait only briefly for them
		if _, err := o.Now(ctx); err != nil {
			continue
		}
		for _, id := range o.clearedAcks() {
			if err := o.d.Node().Post(ctx, o.d.Node().Document(ackKind, id), nil, ""); err != nil {
				o.log.Debug("remove an acknowledgement", zap.String("alarm", id), zap.Error(err))
			}
		}
	}
}

// ownedAcks returns the IDs of the alarms whose acknowledgements this member must remove: its own, and on the leader
// those of former members.
func (o *Overview) ownedAcks() []string {
	var members []string
	for _, m := range o.d.Node().Members() {
		members = append(members, m.Name)
	}
	leads := o.d.Node().Status().Leader == o.d.Name()
	return acksBy(o.d.Node().Documents(ackKind), func(member string) bool {
		return member == o.d.Name() || leads && !slices.Contains(members, member)
	})
}

// clearedAcks returns those of ownedAcks whose alarms have cleared.
func (o *Overview) clearedAcks() []string {
	over := o.d.Alarms().Cleared(o.ownedAcks(), fencing.Boot())
	if len(over) == 0 {
		return nil
	}
	return exceptSingleHost(over, o.d.Node().EachGuest())
}

// exceptSingleHost omits the alarms of guests that still have no second host and are merely stopped, so that an
// operator need not acknowledge them again after each start.
func exceptSingleHost(over []string, guests iter.Seq[*raftstate.Assignment]) []string {
	stay := map[string]bool{}
	for a := range guests {
		if readiness.IsAlone(a) {
			stay[alarms.New(alarms.Alarm{Code: alarms.GuestSingleHost, Guest: a.Guest}).ID] = true
		}
	}
	return slices.DeleteFunc(over, func(id string) bool { return stay[id] })
}

// acksBy returns the IDs of the alarms acknowledged on a member for which by returns true.
func acksBy(documents []docstore.Document, by func(member string) bool) (ids []string) {
	for _, d := range documents {
		var a ackDocument
		if json.Unmarshal(d.Body, &a) == nil && by(a.Member) {
			ids = append(ids, d.Name)
		}
	}
	return ids
}
