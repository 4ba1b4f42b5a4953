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
	// loadCall is the question of a member that does not hear all hosts.
	loadCall = "load"
	// loadStale is the age at which a look at this host's load is not told any more.
	loadStale = 15 * time.Second
	// loadHelpers is how many members are asked for the load that this one has missed.
	loadHelpers = 2
)

// loadPace is the time between two readings of a host: members ask each other twice as often, and hosts look at themselves so.
func (d *Daemon) loadPace() time.Duration { return min(d.cfg.Timeouts.Standby.D()/2, 5*time.Second) }

func (d *Daemon) newRecorder() *collector.Recorder {
	return collector.New(collector.Deps{
		Name: d.name, Dir: d.cfg.LoadDir(), Log: d.log.Named("load"), Pace: d.loadPace(), Hear: d.askForLoad, Others: d.loadHelpers,
		// The daemon has neither yet.
		Guest: func(name string) (raftstate.Assignment, bool) { return d.node.Guest(name) },
		Ask: func(ctx context.Context, member, what string, in, out any) error {
			return d.reports.Ask(ctx, member, what, in, out)
		},
	})
}

func (d *Daemon) beginLoad() {
	d.tasks.Begin(func() { d.series.Keep(d.ctx) })
	d.tasks.Begin(func() { d.series.Run(d.ctx) })
	if d.isHost() {
		d.tasks.Begin(d.watchLoad)
	}
}

// watchLoad looks at this host and its guests' processes until the daemon ends.
func (d *Daemon) watchLoad() {
	for failed := false; d.ctx.Err() == nil; throttle.Sleep(d.ctx, d.loadPace()/2) {
		processes := map[raftstate.ProcessID]hostinfo.Usage{}
		for _, p := range d.supervisors.Processes() {
			if u, err := p.Usage(); err == nil { // else it has just ended
				processes[p.ProcessID] = u
			}
		}
		err := d.load.Look(fencing.Boot(), processes)
		if err != nil && !failed {
			d.log.Warn("this host's load is not known", zap.Error(err))
		}
		failed = err != nil
	}
}

// askForLoad has an overseer hear of all hosts, and any other member of itself.
func (d *Daemon) askForLoad(ctx context.Context) {
	if d.reports.Oversees() {
		d.reports.All(ctx, pollTimeout)
	} else {
		d.series.Take(d.Info())
	}
}

// loadHelpers are other voters that are there.
func (d *Daemon) loadHelpers() []string {
	names := slices.DeleteFunc(d.node.VoterNames(), func(name string) bool { return name == d.name || d.gossip.State(name) != gossip.Alive })
	return names[:min(len(names), loadHelpers)]
}

// Load returns the means of a host, or of all with "", and of the guests there over the last time. With 0 it is the load of this moment, and
// nothing is known of a host that does not answer.
func (d *Daemon) Load(ctx context.Context, host string, last time.Duration) (load timeseries.Load) {
	if q := (loadQuestion{host, last}); !d.reports.AskOverseer(ctx, loadCall, q, &load) {
		load = d.ownLoad(ctx, q)
	}
	return load
}

type loadQuestion struct {
	Host string        `json:"host,omitempty"`
	Last time.Duration `json:"last,omitempty"`
}

// answerLoad answers loadCall.
func (d *Daemon) answerLoad(ctx context.Context, _ pki.Peer, body []byte) (any, error) {
	var q loadQuestion
	if err := json.Unmarshal(body, &q); err != nil {
		return nil, fmt.Errorf("read the load query: %w", err)
	}
	return d.ownLoad(ctx, q), nil
}

func (d *Daemon) ownLoad(ctx context.Context, q loadQuestion) timeseries.Load {
	var hosts []string
	for _, m := range d.node.Members() {
		if m.Role == pki.RoleHost && (q.Host == "" || q.Host == m.Name) {
			hosts = append(hosts, m.Name)
		}
	}
	if q.Last > 0 {
		return d.series.Load(hosts, q.Last)
	}
	answers := d.reports.Soon(ctx)
	load := d.series.Load(slices.DeleteFunc(slices.Clone(hosts), func(h string) bool { _, ok := answers[h]; return !ok }), 0)
	for _, h := range hosts {
		if _, ok := answers[h]; !ok {
			load.Hosts = append(load.Hosts, timeseries.Figures{Name: h, Values: map[string]float64{}})
		}
	}
	return load
}
