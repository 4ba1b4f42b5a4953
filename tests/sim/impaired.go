package sim

import (
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/fencing/degradation"
	"github.com/pollux-ha/pollux/replica/replicafsm"
)

// followHealth models the driver's health monitor, for which a replica is impaired after a stall.
func (s *side) followHealth(ev replicafsm.Event) (impaired bool) {
	if _, gap := ev.(replicafsm.Stalled); gap {
		s.impairedUntil = s.p.now() + degradation.RecentFor/delayScale
	}
	impaired = s.p.now() < s.impairedUntil
	s.core.SetImpaired(impaired && !s.w.mutant.ignoresHealth)
	return impaired
}

// checkYields checks that an impaired replica does not race a living primary for the guest.
func (s *side) checkYields(ev replicafsm.Event, action replicafsm.Action) {
	switch ev.(type) {
	case replicafsm.Lost, replicafsm.Silent:
		a, _ := s.core.Assignment()
		if p, ok := action.(replicafsm.Propose); ok && p.Command.Kind == raftstate.Promote && !a.IsGone(a.Primary) {
			s.w.fail(checkHarm, "%s has just stalled, and asks for the guest at once", short(s.p.processID))
		}
	}
}
