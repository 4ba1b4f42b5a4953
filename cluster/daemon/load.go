package daemon

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/cluster/metrics/collector"
	"github.com/pollux-ha/pollux/cluster/metrics/timeseries"
	"github.com/pollux-ha/pollux/cluster/net/gossip"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/fencing"
	"github.com/pollux-ha/pollux/internal/throttle"
)

const (
	// loadCall is the RPC with which a member that does not poll all hosts queries an overseer.
	loadCall = "load"
	// maxLoadAge is the age at which a sample of this host's load is no longer reported.
	maxLoadAge = 15 * time.Second
	// loadHelpers is how many members are asked for the samples that this one has missed.
	loadHelpers = 2
)

// loadInterval returns the time between two recorded readings of a host. Members poll each other, and hosts sample
// themselves, twice as often.
func (d *Daemon) loadInterval() time.Duration {
	return min(d.cfg.Timeouts.Standby.D()/2, 5*time.Second)
}

func (d *Daemon) newRecorder() *collector.Recorder {
	return collector.New(collector.Deps{
		Name: d.name, Dir: d.cfg.LoadDir(), Log: d.log.Named("load"), MinInterval: d.loadInterval(), Poll: d.pollLoad, Others: d.loadPeers,
		// d.node and d.reports are not set yet.
		Guest: func(name string) (raftstate.Assignment, bool) { return d.node.Guest(name) },
		Ask: func(ctx context.Context, member, what string, in, out any) error {
			return d.reports.Ask(ctx, member, what, in, out)
		},
	})
}

func (d *Daemon) beginLoad() {
	d.tasks.Go(func() { d.series.Persist(d.ctx) })
	d.tasks.Go(func() { d.series.Run(d.ctx) })
	if d.isHost() {
		d.tasks.Go(d.sampleLoad)
	}
}

// sampleLoad samples the load of this host and its guest processes until the daemon closes.
func (d *Daemon) sampleLoad() {
	for failed := false; d.ctx.Err() == nil; throttle.Sleep(d.ctx, d.loadInterval()/2) {
		processes := map[raftstate.ProcessID]hostinfo.Usage{}
		for _, p := range d.supervisors.Processes() {
			if u, err := p.Usage(); err == nil { // an error means that it has just exited
				processes[p.ProcessID] = u
			}
		}
		err := d.load.Sample(fencing.Boot(), processes)
		if err != nil && !failed {
			d.log.Warn("this host's load is not known", zap.Error(err))
		}
		failed = err != nil
	}
}

// pollLoad collects the load of all hosts on an overseer, and only the local load on any other member.
func (d *Daemon) pollLoad(ctx context.Context) {
	if d.reports.Oversees() {
		d.reports.All(ctx, pollTimeout)
	} else {
		d.series.Record(d.Info())
	}
}

// loadPeers returns up to loadHelpers other voters that are alive.
func (d *Daemon) loadPeers() []string {
	names := slices.DeleteFunc(d.node.VoterNames(), func(name string) bool { return name == d.name || d.gossip.State(name) != gossip.Alive })
	return names[:min(len(names), loadHelpers)]
}

// Load returns the mean load of a host and its guests over the last period, or of all hosts if host is "". If last is 0
// it returns the current load, with no values for a host that does not respond.
func (d *Daemon) Load(ctx context.Context, host string, last time.Duration) (load timeseries.Load) {
	if q := (loadQuery{host, last}); !d.reports.AskOverseer(ctx, loadCall, q, &load) {
		load = d.ownLoad(ctx, q)
	}
	return load
}

type loadQuery struct {
	Host string        `json:"host,omitempty"`
	Last time.Duration `json:"last,omitempty"`
}

// answerLoad answers loadCall.
func (d *Daemon) answerLoad(ctx context.Context, _ pki.Peer, body []byte) (any, error) {
	var q loadQuery
	if err := json.Unmarshal(body, &q); err != nil {
		return nil, fmt.Errorf("read the load query: %w", err)
	}
	return d.ownLoad(ctx, q), nil
}

func (d *Daemon) ownLoad(ctx context.Context, q loadQuery) timeseries.Load {
	var hosts []string
	for _, m := range d.node.Members() {
		if m.Role == pki.RoleHost && (q.Host == "" || q.Host == m.Name) {
			hosts = append(hosts, m.Name)
		}
	}
	if q.Last > 0 {
		return d.series.Load(hosts, q.Last)
	}
	answers := d.reports.AllQuick(ctx)
	load := d.series.Load(slices.DeleteFunc(slices.Clone(hosts), func(h string) bool { _, ok := answers[h]; return !ok }), 0)
	for _, h := range hosts {
		if _, ok := answers[h]; !ok {
			load.Hosts = append(load.Hosts, timeseries.Figures{Name: h, Values: map[string]float64{}})
		}
	}
	return load
}
