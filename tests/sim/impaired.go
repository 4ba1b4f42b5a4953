package sim

import (
	"github.com/pollux-ha/pollux/cluster/pact"
	"github.com/pollux-ha/pollux/fencing/vitals"
	replica "github.com/pollux-ha/pollux/replica/core"
)

// followHealth models the driver's health monitor, for which a replica is impaired after a stall.
func (s *side) followHealth(ev replica.Event) (impaired bool) {
	if _, gap := ev.(replica.Gap); gap {
		s.impairedUntil = s.p.now() + vitals.RecentFor/delayScale
	}
	impaired = s.p.now() < s.impairedUntil
	s.core.SetImpaired(impaired && !s.w.mutant.ignoresHealth)
	return impaired
}

// checkYields checks that an impaired replica does not race a living primary for the guest.
func (s *side) checkYields(ev replica.Event, action replica.Action) {
	switch ev.(type) {
	case replica.Lost, replica.Silent:
		a, _ := s.core.Assignment()
		if p, ok := action.(replica.Propose); ok && p.Command.Kind == pact.Promote && !a.IsGone(a.Primary) {
			s.w.fail(checkHarm, "%s has just stalled, and asks for the guest at once", short(s.p.party))
		}
	}
}
