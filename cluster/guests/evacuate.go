package guests

import (
	"context"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/placement/replicamove"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/throttle"
)

const (
	evacuateInterval = 2 * time.Second
	// evacuateRetryDelay is the delay before a guest that could not release its replica is tried again.
	evacuateRetryDelay = time.Minute
)

// EvacuateReplicas moves the replicas of guests that run here off hosts in maintenance, if another of their hosts can
// take them. It handles one guest at a time: its disks are preseeded, and it is unprotected until the new replica has
// synced. It returns when ctx ends.
func (s *Relocator) EvacuateReplicas(ctx context.Context) {
	tried := map[string]time.Time{}
	for throttle.Sleep(ctx, evacuateInterval) {
		a, ok := s.nextToEvacuate(ctx, tried)
		if !ok {
			continue
		}
		tried[a.Guest] = time.Now()
		s.p.Logger.Info("a guest gets another replica, because its replica's host is in maintenance", zap.String("guest", a.Guest), zap.String("host", a.Replica.Host))
		if err := s.evacuateReplica(ctx, a); err != nil {
			s.p.Logger.Warn("move a replica away from a host in maintenance", zap.String("guest", a.Guest), zap.Error(err))
		}
	}
}

func (s *Relocator) evacuateReplica(ctx context.Context, a raftstate.Assignment) error {
	ctx, cancel := context.WithTimeout(ctx, setHostsTimeout)
	defer cancel()
	d := s.p.Node.Document(replicamove.Kind, a.Guest)
	m, ok := s.planPreseed(ctx, a, a.Spec.Hosts, a.Spec.Hosts)
	switch {
	case ok:
		return s.post(ctx, d, &m)
	case m.To == "" && a.Spec.HasWritableDisk():
		return nil // no host can take the replica any more
	}
	return s.releaseReplica(ctx, a)
}

// hasThirdHost reports whether a guest runs here and has another host to which its replica could move.
func (s *Relocator) hasThirdHost(a *raftstate.Assignment) bool {
	return a.Runs() && a.Primary.Host == s.p.Config.Name && a.Desired == raftstate.DesiredRunning && !a.IsTrial() && len(a.Spec.Hosts) >= 3
}

// lacksReplica reports whether such a guest is unprotected, because its replica is syncing or no host can hold one. No
// other guest releases its replica meanwhile.
func (s *Relocator) lacksReplica() bool {
	for a := range s.p.Node.GuestsOf(s.p.Config.Name) {
		if s.hasThirdHost(a) && a.Mode != raftstate.Protected {
			return true
		}
	}
	return false
}

// nextToEvacuate finds the next guest whose replica should move.
func (s *Relocator) nextToEvacuate(ctx context.Context, tried map[string]time.Time) (next raftstate.Assignment, ok bool) {
	if !s.p.Node.Current() {
		return next, false
	}
	for a := range s.p.Node.GuestsOf(s.p.Config.Name) {
		if !s.hasThirdHost(a) {
			continue
		}
		m, known := replicamove.Of(s.p.Node.Document(replicamove.Kind, a.Guest), a)
		if a.Mode != raftstate.Protected || known && m.GivenUp == "" && m.ForMaintenance() {
			return next, false // that guest goes first
		}
		if _, is := s.p.Quarantine.Maintenance(a.Replica.Host); !is || ok || known || time.Since(tried[a.Guest]) < evacuateRetryDelay {
			continue
		}
		if s.successor(ctx, *a, a.Spec.Hosts) != "" {
			next, ok = *a, true
		}
	}
	return next, ok
}
