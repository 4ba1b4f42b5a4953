// Package overview builds the view of the cluster that the web console, the API, metrics and alert receivers all share,
// so that they agree. It also stores alarm acknowledgements, caches incidents, and runs the notifier.
package overview

import (
	"context"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/alarms/alarmrules"
	"github.com/pollux-ha/pollux/cluster/clusterview"
	"github.com/pollux-ha/pollux/cluster/daemon"
	"github.com/pollux-ha/pollux/cluster/health/readiness"
	"github.com/pollux-ha/pollux/cluster/peers"
	"github.com/pollux-ha/pollux/fencing"
	"github.com/pollux-ha/pollux/internal/throttle"
	"github.com/pollux-ha/pollux/server/notify"
)

// View is the state of the cluster at one point in time, as this member knows it. It is shared and must not be
// modified. It is not redacted: callers must remove what a user may not see.
type View struct {
	*clusterview.ClusterView
	Alarms    []alarms.Alarm // causes before their effects, with acknowledgements
	Readiness readiness.Cluster
}

const (
	// viewMaxAge is how long a view is reused while nothing changes.
	viewMaxAge = time.Second
	// minViewInterval is the minimum time between views while guests or members change.
	minViewInterval = 200 * time.Millisecond
)

// Overview builds views of the cluster and sends alerts.
type Overview struct {
	d         *daemon.Daemon
	log       *zap.Logger
	notifier  *notify.Notifier
	incidents *incidentCache

	buildMu sync.Mutex // held while a shared view is built
	last    *View
	next    <-chan struct{} // closed once something has changed since the last view was started

	ctx    context.Context
	cancel context.CancelFunc
	wg     sync.WaitGroup
}

// New returns an Overview. pages returns the URLs of the members' web consoles, for use in alerts.
func New(d *daemon.Daemon, log *zap.Logger, pages func() []string) *Overview {
	o := &Overview{d: d, log: log, incidents: newIncidentCache(d.History())}
	o.ctx, o.cancel = context.WithCancel(context.Background())
	o.notifier = o.newNotifier(pages)
	return o
}

// Start polls the alarms and notifies receivers in the background, until Close.
func (o *Overview) Start() {
	ctx := o.ctx
	o.wg.Go(func() { o.runNotifier(ctx) })
	o.wg.Go(func() { o.pollAlarms(ctx) })
	o.wg.Go(func() { o.sendHeads(ctx) })
}

// Close stops the background work and waits for it.
func (o *Overview) Close() {
	o.cancel()
	o.wg.Wait()
}

// Notifier returns the notifier, which manages the alert receivers.
func (o *Overview) Notifier() *notify.Notifier { return o.notifier }

// Now returns a view that is at most a second old.
func (o *Overview) Now(ctx context.Context) (*View, error) {
	o.buildMu.Lock()
	defer o.buildMu.Unlock()
	if v := o.last; v != nil {
		select {
		case <-o.next:
			if !throttle.Sleep(ctx, minViewInterval-time.Since(v.Now)) {
				return nil, ctx.Err()
			}
		default:
			if time.Since(v.Now) < viewMaxAge {
				return v, nil
			}
		}
	}
	next := o.Changes()
	v := o.BuildView(o.d.Reports().AllQuick(ctx))
	if err := ctx.Err(); err != nil {
		return nil, err // the view may lack members that had no time to respond
	}
	o.last, o.next = v, next
	return v, nil
}

// Changes returns a channel that is closed when a guest changes state or host, or a member stops or resumes responding.
func (o *Overview) Changes() <-chan struct{} { return o.d.Reports().Changes() }

// BuildView builds a view from the members' reports.
func (o *Overview) BuildView(hosts map[string]peers.HostInfo) *View {
	p := o.d.ClusterView(hosts)
	all := alarmrules.Find(p, o.notifier.Alarms()...)
	o.setAlarmTimes(all, hosts)
	alarms.Sort(all)
	all = o.Acknowledged(all)
	return &View{p, all, p.Readiness(all)}
}

// setAlarmTimes sets when each alarm began, from this member's records and those of other members whose clocks agree.
func (o *Overview) setAlarmTimes(all []alarms.Alarm, hosts map[string]peers.HostInfo) {
	var reported []map[string]int64
	for name, h := range hosts {
		if name != o.d.Name() && h.ClockOffset.Abs() <= alarmrules.ClockSkew {
			reported = append(reported, h.AlarmsSince)
		}
	}
	o.d.Alarms().Update(all, reported, time.Now(), fencing.Boot())
}
