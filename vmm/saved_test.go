package vmm_test

import (
	"sync/atomic"
	"testing"

	"github.com/pollux-ha/pollux/tests/kvmtest"
	"github.com/pollux-ha/pollux/vmm"
	"github.com/pollux-ha/pollux/vmm/guests/selftest"
)

// A vCPU's state is saved in parts, by several threads, and some of it before the others have stopped: in the pause it is the one that
// the vCPU has.
func TestSavedStateIsThatOfThePause(t *testing.T) {
	if err := kvmtest.Check(); err != nil {
		t.Skipf("needs /dev/kvm: %v", err)
	}
	for name, of := range map[string]struct {
		cpus     int
		parallel bool
	}{
		"as the host does": {2, false},
		"each its own":     {4, true},
		"many, with rings": {6, false},
	} {
		t.Run(name, func(t *testing.T) {
			var pauses, asleep atomic.Int64
			r, err := selftest.Run(t.Context(), selftest.Options{CPUs: of.cpus, Moves: 2, Timeout: stallTimeout,
				New: func(cfg vmm.Config) (*vmm.Machine, error) {
					var m *vmm.Machine
					ready := make(chan struct{})
					defer close(ready)
					onPause := cfg.OnPause
					cfg.OnPause = func(p *vmm.Pause) bool {
						<-ready
						pauses.Add(1)
						asleep.Add(int64(m.Sleeping()))
						if err := m.SavedIsNow(); err != nil {
							t.Error(err)
						}
						return onPause(p)
					}
					var err error
					if m, err = vmm.New(cfg); err == nil && of.parallel {
						m.SaveInParallel()
					}
					return m, err
				}})
			if err != nil {
				t.Fatal(err)
			}
			t.Logf("%d pauses, %.1f s; %d times a vCPU was asleep", pauses.Load(), r.Elapsed.Seconds(), asleep.Load())
			for _, c := range r.Checks {
				for _, f := range c.Failures {
					t.Errorf("%s: %s", c.Title, f)
				}
			}
			if pauses.Load() < 16 {
				t.Errorf("%d pauses are too few to be conclusive", pauses.Load())
			}
		})
	}
}
