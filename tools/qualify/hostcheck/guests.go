package hostcheck

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/tools/bench"
	"github.com/pollux-ha/pollux/tools/qualify"
	"github.com/pollux-ha/pollux/tools/qualify/hostrules"
	"github.com/pollux-ha/pollux/tools/qualify/steps"
	"github.com/pollux-ha/pollux/vmm/boot"
	"github.com/pollux-ha/pollux/vmm/guests/selftest"
)

const (
	// Test guests may use 1/memoryDivisor of the free memory, because each test has a guest, its copy and a capture.
	memoryDivisor = 4
	// startupMargin is the time that a guest may need beyond its run time, to be created and to reach its next move.
	startupMargin     = 2 * time.Minute
	pauseTimeout      = 2 * time.Minute
	throughputTimeout = 4 * time.Minute
	minRunTime        = 10 * time.Second
)

// runGuests runs test guests for a total of runFor, with each vCPU count that the host has capacity for.
func (s system) runGuests(ctx context.Context, run *steps.Runner, runFor time.Duration, k hostrules.KVM, hostCPUs int) {
	if !k.Works() { // the KVM check has reported that
		run.Add(hostrules.GuestQuestion(0).Skipped("KVM is not available"))
		return
	}
	if runFor <= 0 {
		run.Add(hostrules.GuestQuestion(0).NotDone("skipped as requested (--run-for 0)", "Allow a few minutes: pollux qualify --run-for 5m.").Vital())
		return
	}
	info := fields(s.text("proc/meminfo"), ":")
	counts := guestSizes(hostCPUs, s.text("proc/loadavg"), kib(info["MemAvailable"]))
	if len(counts) == 0 {
		run.Add(hostrules.GuestQuestion(0).NotDone("not enough free memory for a test guest", "Qualify this host before it runs guests, or move some guests away.").Vital())
		return
	}
	each := max(runFor/time.Duration(len(counts)), minRunTime)
	ran := true
	for _, cpus := range counts {
		ran = run.Do(ctx, steps.Step{Question: hostrules.GuestQuestion(cpus), Limit: each + startupMargin, Run: func(ctx context.Context) ([]qualify.Check, error) {
			var r selftest.Result
			if err := runChild(ctx, &r, "qualify", "guest", "--cpus", strconv.Itoa(cpus), "--for", each.String()); err != nil {
				return nil, err
			}
			return []qualify.Check{hostrules.Guest(r).Vital()}, nil
		}}) && ran
	}
	if !ran {
		return // the speed of a faulty guest is meaningless
	}
	run.Do(ctx, steps.Step{Question: hostrules.PauseQuestion, Limit: pauseTimeout, Run: func(ctx context.Context) ([]qualify.Check, error) {
		figures, err := measure(ctx, "P1")
		if err != nil {
			return nil, err
		}
		return []qualify.Check{hostrules.Pause(figures)}, nil
	}})
	if hostCPUs < hostrules.MinThroughputCPUs {
		run.Add(hostrules.ThroughputQuestion.Skipped(fmt.Sprintf("simulating a pair on this host requires %d CPUs", hostrules.MinThroughputCPUs)))
		return
	}
	run.Do(ctx, steps.Step{Question: hostrules.ThroughputQuestion, Limit: throughputTimeout, Run: func(ctx context.Context) ([]qualify.Check, error) {
		figures, err := measure(ctx, "P2a", "P3")
		switch {
		case errors.Is(ctx.Err(), context.Canceled):
			return nil, err
		case err != nil: // a host that cannot create a cluster in namespaces may still be fit
			return []qualify.Check{hostrules.ThroughputQuestion.Warning("measurement failed: "+err.Error(), "Run pollux bench --only P2a,P3 for details.")}, nil //nolint:nilerr // the check reports the error
		}
		return []qualify.Check{hostrules.Throughput(figures)}, nil
	}})
}

// guestSizes returns the vCPU counts to test: 1, 2, 4 and so on, up to the number of idle CPUs. It returns nil if there
// is too little memory.
func guestSizes(hostCPUs int, loadavg string, available uint64) (sizes []int) {
	busy := 0.0
	if f := strings.Fields(loadavg); len(f) > 0 {
		busy, _ = strconv.ParseFloat(f[0], 64)
	}
	free := max(hostCPUs-int(math.Ceil(busy)), 1)
	if available/memoryDivisor < selftest.DefaultMemory {
		return nil
	}
	for n := 1; n <= min(free, boot.MaxCPUs); n *= 2 {
		sizes = append(sizes, n)
	}
	return sizes
}

// measure runs the given rows of the benchmark on this host.
func measure(ctx context.Context, rows ...string) ([]qualify.Figure, error) {
	var r bench.Report
	if err := runChild(ctx, &r, "bench", "--quick", "-o", "json", "--only", strings.Join(rows, ",")); err != nil {
		return nil, err
	}
	var figures []qualify.Figure
	for _, row := range r.Rows {
		if !slices.Contains(rows, row.ID) || row.Target == nil && row.Baseline == nil {
			continue // a breakdown for profiling
		}
		figures = append(figures, qualify.Figure{
			Name: fmt.Sprintf("%s, %s", row.ID, row.Case), Unit: row.Unit, Value: row.Value, Samples: row.Samples,
			Baseline: row.Baseline, Ratio: row.Ratio, Target: row.Target, AtLeast: row.AtLeast,
		})
	}
	return figures, nil
}
