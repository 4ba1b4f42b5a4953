package vmm_test

import (
	"slices"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/tests/kvmtest"
	"github.com/pollux-ha/pollux/vmm"
	"github.com/pollux-ha/pollux/vmm/guests/selftest"
)

// selftestRounds is where the guest of package selftest counts the rounds of its first vCPU.
const selftestRounds = 0x201000

// stallTimeout is how long a vCPU may stall on a busy emulated host.
const stallTimeout = 5 * time.Minute

// The self-test finds what a VMM could do wrong with several vCPUs.
func TestSelftestFindsMistakes(t *testing.T) {
	if err := kvmtest.Check(); err != nil {
		t.Skipf("needs /dev/kvm: %v", err)
	}
	found := map[string][]string{ // by which checks; none named: by any
		"a vCPU is saved before the others have stopped": {"interrupts"},
		"interrupts that wait are not saved":             {"interrupts"},
		"an interrupt is delivered again":                {"interrupts"},
		"a vCPU's timer is not saved":                    {"timer-one-shot", "timer-deadline", "timer-periodic"},
		"time goes back":                                 {"time", "timer-deadline"}, // a timer that had run off is then early
		"a vCPU has the vector registers of another":     {"sse", "avx", "avx-512"},
		"a written page is not captured":                 {"captures", "counters"},
	}
	for name, mistake := range vmm.Mistakes(selftestRounds) {
		t.Run(name, func(t *testing.T) {
			r, err := selftest.Run(t.Context(), selftest.Options{CPUs: 2, Moves: 100, Timeout: stallTimeout, New: mistake.New})
			if err != nil {
				t.Fatal(err)
			}
			t.Logf("after %d moves, in %.1f s", r.Moves, r.Elapsed.Seconds())
			for _, c := range r.Checks {
				for _, f := range c.Failures {
					t.Logf("%s: %s", c.Name, f)
				}
				if len(c.Failures) > 0 && found[name] != nil && !slices.Contains(found[name], c.Name) {
					t.Errorf("it is taken for another: %s", c.Name)
				}
			}
			if r.Passed() {
				t.Error("it was not found")
			}
		})
	}
}
