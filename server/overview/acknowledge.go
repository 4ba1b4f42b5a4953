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

// acknowledgements is the kind of the documents that keep them, each under the alarm's identity.
const acknowledgements = "acknowledgement"

// acknowledged is what such a document says.
type acknowledged struct {
	alarms.Acknowledgement
	// Member has taken the acknowledgement, and takes it away once the alarm is over. Not every member hears of every alarm.
	Member string `json:"member"`
	// Severity is that of the alarm then. Who sees to what can wait does not see to it when it is urgent.
	Severity alarms.Severity `json:"severity,omitempty"`
}

// Acknowledge keeps on all members what somebody has said about an alarm; nil takes it back.
func (o *Overview) Acknowledge(ctx context.Context, a alarms.Alarm, said *alarms.Acknowledgement, operator string) error {
	var body any
	if said != nil {
		body = acknowledged{*said, o.d.Name(), a.Severity}
	}
	return o.d.Node().Post(ctx, o.d.Node().Document(acknowledgements, a.ID), body, operator)
}

// Acknowledged returns alarms with what people have said about them.
func (o *Overview) Acknowledged(all []alarms.Alarm) []alarms.Alarm {
	return match(all, o.d.Node().Documents(acknowledgements))
}

func match(all []alarms.Alarm, documents []docstore.Document) []alarms.Alarm {
	said := map[string]*acknowledged{}
	for _, d := range documents {
		var a acknowledged
		if json.Unmarshal(d.Body, &a) == nil {
			said[d.Name] = &a
		}
	}
	all = slices.Clone(all)
	for i := range all {
		all[i].Acknowledged = nil
		if a := said[all[i].ID]; a != nil && !all[i].Severity.IsWorse(a.Severity) {
			all[i].Acknowledged = &a.Acknowledgement
		}
	}
	return all
}

// tend looks at the alarms until ctx ends, four times within the time after which one is over, also while nobody asks for them: so it is known since
// when there are any. It takes acknowledgements away whose alarms are over.
func (o *Overview) tend(ctx context.Context) {
	for throttle.Sleep(ctx, o.d.Alarms().Patience/4) {
		if !o.d.Reports().Oversees() && len(o.seenTo()) == 0 {
			continue // the overseers tell it since when
		}
		o.RefreshIncidents(time.Second) // a status does not wait long for them
		if _, err := o.Now(ctx); err != nil {
			continue
		}
		for _, id := range o.settled() {
			if err := o.d.Node().Post(ctx, o.d.Node().Document(acknowledgements, id), nil, ""); err != nil {
				o.log.Debug("remove an acknowledgement", zap.String("alarm", id), zap.Error(err))
			}
		}
	}
}

// seenTo are the alarms whose acknowledgements this member sees to: its own, and as the leader those of members that are gone.
func (o *Overview) seenTo() []string {
	var members []string
	for _, m := range o.d.Node().Members() {
		members = append(members, m.Name)
	}
	leads := o.d.Node().Status().Leader == o.d.Name()
	return seenTo(o.d.Node().Documents(acknowledgements), func(member string) bool {
		return member == o.d.Name() || leads && !slices.Contains(members, member)
	})
}

// settled are those of them that are over.
func (o *Overview) settled() []string {
	over := o.d.Alarms().Over(o.seenTo(), fencing.Boot())
	if len(over) == 0 {
		return nil
	}
	return withoutAlone(over, o.d.Node().EachGuest())
}

// withoutAlone leaves out the alarms of guests that still have no second host, and are stopped for a while. Who has said once that such a guest needs
// none is not asked at each of its starts.
func withoutAlone(over []string, guests iter.Seq[*raftstate.Assignment]) []string {
	stay := map[string]bool{}
	for a := range guests {
		if readiness.IsAlone(a) {
			stay[alarms.New(alarms.Alarm{Code: alarms.GuestAlone, Guest: a.Guest}).ID] = true
		}
	}
	return slices.DeleteFunc(over, func(id string) bool { return stay[id] })
}

// seenTo are the alarms whose acknowledgements were taken by one of some members.
func seenTo(documents []docstore.Document, by func(member string) bool) (ids []string) {
	for _, d := range documents {
		var a acknowledged
		if json.Unmarshal(d.Body, &a) == nil && by(a.Member) {
			ids = append(ids, d.Name)
		}
	}
	return ids
}
