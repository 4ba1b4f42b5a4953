// Package stonith switches other hosts off after they have lost a guest, and has the kernel reset this host when it hangs.
//
// Who calls whom. The daemon makes one Fencer and, on a host, one Watchdog.
//
//	an applied takeover   -> Fencer.Lost, which asks the loser's daemon, then the cluster, then the fence agents
//	an operator's order   -> Fencer.Check and Test; Word, if he says that a host is off
//	each guest's supervisor   -> Watchdog.Turn
//	the end of the daemon -> ShutsDown: does the whole machine end?
//
// Invariants. A fencing follows a committed takeover and the cluster's permission, and nothing waits for it: two voices are kept apart by Raft
// alone. A host counts as off only when its devices confirm it. Nobody but Watchdog.Run waits for the watchdog's device.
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
	Host    string // the daemon's own
	Config  config.Fencing
	Log     *zap.Logger
	Records *eventqueue.Recorder
	Tasks   *taskgroup.Group
	// Operators records an order to power a host off.
	Operators *operations.Log
	Watchdog  *Watchdog // this host's; nil: none
	// Grace is the time after which a daemon kills a process that has lost its guest.
	Grace time.Duration

	// Guests and Out list the cluster's guests and the hosts that are kept out, as this member's log has them.
	Guests func() []raftstate.Assignment
	Out    func() []raftstate.Out
	// Propose submits a command to Raft and returns the verdict.
	Propose func(context.Context, raftstate.Command) (raftstate.Verdict, error)
	// Acting asks a host's daemon which processes there may still run their guests. It returns an error if there is no answer.
	Acting func(ctx context.Context, host string) ([]raftstate.ProcessID, error)
	// Fenced asks the other hosts which of them has switched a host off during the last while. It returns "" if none has, or none answers.
	Fenced func(ctx context.Context, host string, during time.Duration) string
}

// reports keeps the last report of each host.
type reports struct {
	mu   sync.Mutex
	last map[string]hostinfo.FenceReport
}

func (r *reports) note(v hostinfo.FenceReport) {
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

// SwitchedOff lists the hosts whose last fencing by this one has ended with their power confirmed off, and how many seconds ago.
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
