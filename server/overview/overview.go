// Package overview is how the cluster is, for whoever is told of it: pages, programs, figures and receivers of alarms. All of them read the same View.
//
// overview.go makes it of a picture. acknowledge.go keeps what people have said about alarms, and receivers.go has receivers told of them.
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

// View is how the cluster is at one moment, as the asked member knows it. It is shared: nobody may change it. Nothing is hidden in it: whoever shows
// it to a user has to leave out what he may not know.
type View struct {
	*clusterview.ClusterView
	Alarms    []alarms.Alarm // causes before what follows from them, with what people have said about them
	Readiness readiness.Cluster
}

const (
	// viewEvery is how often a view is made at most, however many ask for one, while nothing changes.
	viewEvery = time.Second
	// changedEvery is how often a view is made at most while guests or members change.
	changedEvery = 200 * time.Millisecond
)

// Overview looks at the cluster, and has people told.
type Overview struct {
	d         *daemon.Daemon
	log       *zap.Logger
	desk      *notify.Notifier
	incidents *incidentCache

	making sync.Mutex // held while a view is made that others wait for
	last   *View
	next   <-chan struct{} // closed: something has changed since the last view was begun

	ctx    context.Context
	cancel context.CancelFunc
	wg     sync.WaitGroup
}

// New makes an Overview. pages are the addresses of the members' pages, for those who are told of alarms.
func New(d *daemon.Daemon, log *zap.Logger, pages func() []string) *Overview {
	o := &Overview{d: d, log: log, incidents: newIncidentCache(d.History())}
	o.ctx, o.cancel = context.WithCancel(context.Background())
	o.desk = o.newDesk(pages)
	return o
}

// Begin has it look at the alarms, and tell receivers of them, until Close.
func (o *Overview) Begin() {
	ctx := o.ctx
	o.wg.Go(func() { o.tellReceivers(ctx) })
	o.wg.Go(func() { o.tend(ctx) })
	o.wg.Go(func() { o.sendHeads(ctx) })
}

// Close ends that.
func (o *Overview) Close() {
	o.cancel()
	o.wg.Wait()
}

// Desk has the receivers of alarms.
func (o *Overview) Desk() *notify.Notifier { return o.desk }

// Now is a view that is at most a second old.
func (o *Overview) Now(ctx context.Context) (*View, error) {
	o.making.Lock()
	defer o.making.Unlock()
	if v := o.last; v != nil {
		select {
		case <-o.next:
			if !throttle.Sleep(ctx, changedEvery-time.Since(v.Now)) {
				return nil, ctx.Err()
			}
		default:
			if time.Since(v.Now) < viewEvery {
				return v, nil
			}
		}
	}
	next := o.Changes()
	v := o.Look(o.d.Reports().Soon(ctx))
	if err := ctx.Err(); err != nil {
		return nil, err // members may have been given up on too early
	}
	o.last, o.next = v, next
	return v, nil
}

// Changes is closed as soon as a guest has changed its state or its host, or a member has fallen silent or answers again.
func (o *Overview) Changes() <-chan struct{} { return o.d.Reports().Changes() }

// Look makes a view of what the members say.
func (o *Overview) Look(hosts map[string]peers.HostInfo) *View {
	p := o.d.ClusterView(hosts)
	all := alarmrules.Find(p, o.desk.Alarms()...)
	o.date(all, hosts)
	alarms.Sort(all)
	all = o.Acknowledged(all)
	return &View{p, all, p.Readiness(all)}
}

// date has the alarms know since when they are there, as this member knows it or one of the others.
func (o *Overview) date(all []alarms.Alarm, hosts map[string]peers.HostInfo) {
	var told []map[string]int64
	for name, h := range hosts {
		if name != o.d.Name() && h.Ahead.Abs() <= alarmrules.ClockSkew {
			told = append(told, h.AlarmsSince)
		}
	}
	o.d.Alarms().Look(all, told, time.Now(), fencing.Boot())
}
