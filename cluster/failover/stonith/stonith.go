// Package stonith powers off other hosts after they have lost a guest, and makes the kernel reset this host when it
// hangs.
//
// Every daemon has one Fencer, and a host's daemon also has one Watchdog. The entry points are:
//
//	an applied failover     -> Fencer.Lost, which asks the loser's daemon, the cluster, then the fence agents
//	an operator's request   -> Fencer.Check and Test; ConfirmOff, if the operator declares a host off
//	each guest's supervisor -> Watchdog.Turn
//	the daemon stops        -> ShutsDown, to learn whether the whole host is shutting down
//
// Fencing follows a committed failover and the cluster's permission, and nothing waits for it: Raft alone prevents
// split brain. A host counts as off only when its devices confirm it. Only Watchdog.Run blocks on the watchdog device.
package stonith

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/events/eventqueue"
	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/cluster/operations"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/taskgroup"
)

// Deps holds the dependencies that the daemon provides.
type Deps struct {
	Host    string // this daemon's host
	Config  config.Fencing
	Log     *zap.Logger
	Records *eventqueue.Recorder
	Tasks   *taskgroup.Group
	// Operators records requests to power a host off.
	Operators *operations.Log
	Watchdog  *Watchdog // this host's, or nil
	// Grace is the time after which a daemon kills a process that has lost its guest.
	Grace time.Duration

	// Guests and Out list the cluster's guests and the quarantined hosts, according to this member's log.
	Guests func() []raftstate.Assignment
	Out    func() []raftstate.Quarantine
	// Propose submits a command to Raft and returns the verdict.
	Propose func(context.Context, raftstate.Command) (raftstate.Verdict, error)
	// Acting asks a host's daemon which processes there may still run their guests. It returns an error if there is no
	// response.
	Acting func(ctx context.Context, host string) ([]raftstate.ProcessID, error)
	// Fenced asks the other hosts which of them has powered host off within the given time. It returns "" if none has,
	// or none responds.
	Fenced func(ctx context.Context, host string, during time.Duration) string
}

// reports keeps the last report of each host.
type reports struct {
	mu   sync.Mutex
	last map[string]hostinfo.FenceReport
}

func (r *reports) record(v hostinfo.FenceReport) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.last == nil {
		r.last = map[string]hostinfo.FenceReport{}
	}
	r.last[v.Host] = v
}

// clear removes the report of a failed fencing.
func (r *reports) clear(host string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.last[host].Bad() {
		delete(r.last, host)
	}
}

// SwitchedOff returns the hosts whose last fencing by this host ended with their power confirmed off, and how many
// seconds ago.
func (f *Fencer) SwitchedOff() map[string]float64 {
	all := map[string]float64{}
	for _, r := range f.reports.list() {
		if r.Stage == string(hostinfo.FenceOff) {
			all[r.Host] = time.Since(r.Time).Seconds()
		}
	}
	return all
}

func (r *reports) list() []hostinfo.FenceReport {
	r.mu.Lock()
	defer r.mu.Unlock()
	all := []hostinfo.FenceReport{}
	for _, h := range slices.Sorted(maps.Keys(r.last)) {
		all = append(all, r.last[h])
	}
	return all
}
