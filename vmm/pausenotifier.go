package vmm

import "time"

// lockupThreshold is shorter than any guest's lockup detection timeout.
const lockupThreshold = time.Second

// pauseNotifier notifies the guest through kvmclock after a long pause, such as while its cluster has no quorum. Linux
// would otherwise report soft lockups, and panic if so configured. It is suspended and activated with the devices.
type pauseNotifier struct {
	m     *Machine
	since time.Time // zero while the guest runs
}

// Suspend implements platform.Suspender.
func (s *pauseNotifier) Suspend() {
	if s.since.IsZero() {
		s.since = time.Now()
	}
}

// Activate implements platform.Activator.
func (s *pauseNotifier) Activate() error {
	if !s.since.IsZero() && time.Since(s.since) >= lockupThreshold {
		for _, v := range s.m.vcpus {
			v.kvm.ClockPaused()
		}
	}
	s.since = time.Time{}
	return nil
}
