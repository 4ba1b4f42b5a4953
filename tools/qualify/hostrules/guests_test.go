package hostrules

import (
	"testing"
	"time"

	"github.com/pollux-ha/pollux/tools/qualify"
	"github.com/pollux-ha/pollux/vmm/guests/selftest"
)

func TestGuest(t *testing.T) {
	good := selftest.Result{CPUs: 2, Elapsed: 61 * time.Second, Pauses: 900, Moves: 112, Checks: []selftest.Check{
		{Name: "interrupts", Title: "interrupts between vCPUs", Count: 5000}, {Name: "avx512", Title: "AVX-512 registers", Skipped: "the processor has none"},
	}}
	bad := good
	bad.Checks = []selftest.Check{{Name: "interrupts", Title: "interrupts between vCPUs", Count: 5000, Failures: []string{"vCPU 1 has lost one"}}}
	short := good
	short.Moves = 0
	expect(t, "good", []qualify.Check{Guest(good)}, answer{"passed guests.run", "captured 900 times and moved 112 times into a new VM without errors; not checked: AVX-512 registers"})
	expect(t, "bad", []qualify.Check{Guest(bad)}, answer{"failed guests.run", "vCPU 1 has lost one"})
	expect(t, "never moved", []qualify.Check{Guest(short)}, answer{"open guests.run", "--run-for"})
}

func TestFiguresOfGuests(t *testing.T) {
	figure := func(ratio, target float64, atLeast bool) qualify.Figure {
		return qualify.Figure{Name: "P1, 100 pages", Unit: "ms", Value: ratio, Ratio: &ratio, Target: &target, AtLeast: atLeast}
	}
	expect(t, "short pauses", []qualify.Check{Pause([]qualify.Figure{figure(1.1, 1.3, false)})})
	expect(t, "long pauses", []qualify.Check{Pause([]qualify.Figure{figure(1.1, 1.3, false), figure(1.9, 1.3, false)})}, answer{"warning guests.pause", "governor"})
	expect(t, "nothing measured", []qualify.Check{Pause(nil)}, answer{"open guests.pause", ""})
	expect(t, "fast", []qualify.Check{Throughput([]qualify.Figure{figure(0.99, 0.98, true)})})
	expect(t, "slow", []qualify.Check{Throughput([]qualify.Figure{figure(0.7, 0.98, true)})}, answer{"warning guests.throughput", "--with HOST"})
}
