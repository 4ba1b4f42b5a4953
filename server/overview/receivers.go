package overview

import (
	"context"
	"slices"
	"time"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/incident"
	"github.com/pollux-ha/pollux/cluster/net/gossip"
	"github.com/pollux-ha/pollux/server/notify"
)

// collectorStandbys is how many times [timeouts] standby an event may wait for a collector: long enough for its server to restart.
const collectorStandbys = 12

// newDesk makes what tells receivers of alarms.
func (o *Overview) newDesk(pages func() []string) *notify.Notifier {
	return notify.New(notify.Deps{
		Member: o.d.Name(), Cluster: o.d.ClusterID(), DocumentStore: o.d.Node(), Log: o.log.Named("alert"), Pages: pages,
		Alive: o.Alive, Overseers: o.overseers,
		Now:    o.sentence,
		Leader: func() string { return o.d.Node().Status().Leader },
		Incidents: func(ctx context.Context) []incident.Incident {
			all, _ := o.Incidents(ctx, o.RefreshIncidents(time.Second), time.Second)
			return all
		},
		Order: func(ctx context.Context, operator, what string, detail map[string]any) error {
			return o.d.Operators().Record(ctx, operator, "", what, detail)
		},
		Note: func(detail map[string]any) { o.d.Records().Note(audit.Alert, "", 0, detail) },

		Events: o.d.Events(), Dir: o.d.Config().CollectorsDir(), Patience: collectorStandbys * o.d.Config().Timeouts.Standby.D(),
	})
}

// sentence says how the whole cluster is, as the overview does.
func (o *Overview) sentence() string {
	ctx, cancel := context.WithTimeout(context.Background(), sentenceTime)
	defer cancel()
	v, err := o.Now(ctx)
	if err != nil {
		return "" // the alarms are told without it
	}
	return v.Readiness.Sentence
}

// sentenceTime bounds the wait for it. Mostly it was just made, for the alarms.
const sentenceTime = 3 * time.Second

// Alive are the members that answer, this one first.
func (o *Overview) Alive() []string {
	all := []string{o.d.Name()}
	for _, m := range o.d.Gossip().Members() {
		if m.State == gossip.Alive && m.Name != o.d.Name() {
			all = append(all, m.Name)
		}
	}
	return all
}

// overseers are the members that look at the alarms all the time; nil: all do.
func (o *Overview) overseers() []string {
	some := o.d.Node().Overseers()
	if !slices.Contains(some, o.d.Name()) && o.d.Reports().Oversees() {
		return nil // it hears none of them
	}
	return some
}

// tellReceivers has them told of alarms until ctx ends.
func (o *Overview) tellReceivers(ctx context.Context) {
	o.desk.Run(ctx, func(ctx context.Context) ([]alarms.Alarm, error) {
		v, err := o.Now(ctx)
		if err != nil {
			return nil, err
		}
		return o.Acknowledged(v.Alarms), nil
	})
}
