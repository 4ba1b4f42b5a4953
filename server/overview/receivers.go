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

// collectorStandbys is how long an event may wait for a collector, in multiples of [timeouts] standby: long enough for
// its server to restart.
const collectorStandbys = 12

func (o *Overview) newNotifier(pages func() []string) *notify.Notifier {
	return notify.New(notify.Deps{
		Member: o.d.Name(), Cluster: o.d.ClusterID(), DocumentStore: o.d.Node(), Log: o.log.Named("alert"), Pages: pages,
		Alive: o.Alive, Overseers: o.overseers,
		Now:    o.sentence,
		Leader: func() string { return o.d.Node().Status().Leader },
		Incidents: func(ctx context.Context) []incident.Incident {
			all, _ := o.Incidents(ctx, o.RefreshIncidents(time.Second), time.Second)
			return all
		},
		LogOperation: func(ctx context.Context, operator, what string, detail map[string]any) error {
			return o.d.Operators().Record(ctx, operator, "", what, detail)
		},
		Note: func(detail map[string]any) { o.d.Records().Note(audit.Alert, "", 0, detail) },

		Events: o.d.Events(), Dir: o.d.Config().CollectorsDir(), LagTimeout: collectorStandbys * o.d.Config().Timeouts.Standby.D(),
	})
}

// sentence returns the one-sentence summary of the cluster.
func (o *Overview) sentence() string {
	ctx, cancel := context.WithTimeout(context.Background(), sentenceTimeout)
	defer cancel()
	v, err := o.Now(ctx)
	if err != nil {
		return "" // alerts are sent without it
	}
	return v.Readiness.Sentence
}

// sentenceTimeout limits the wait for a view. Usually one was just built for the alarms.
const sentenceTimeout = 3 * time.Second

// Alive returns the members that are alive according to gossip, this one first.
func (o *Overview) Alive() []string {
	all := []string{o.d.Name()}
	for _, m := range o.d.Gossip().Members() {
		if m.State == gossip.Alive && m.Name != o.d.Name() {
			all = append(all, m.Name)
		}
	}
	return all
}

// overseers returns the members that evaluate the alarms continuously; nil if all do.
func (o *Overview) overseers() []string {
	some := o.d.Node().Monitors()
	if !slices.Contains(some, o.d.Name()) && o.d.Reports().Oversees() {
		return nil // it reaches none of them
	}
	return some
}

// runNotifier sends alerts until ctx is done.
func (o *Overview) runNotifier(ctx context.Context) {
	o.notifier.Run(ctx, func(ctx context.Context) ([]alarms.Alarm, error) {
		v, err := o.Now(ctx)
		if err != nil {
			return nil, err
		}
		return o.Acknowledged(v.Alarms), nil
	})
}
