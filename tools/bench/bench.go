package bench

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/tools/demo"
	"github.com/pollux-ha/pollux/tools/testbed"
)

// metric is one benchmark.
type metric struct {
	id      string
	name    string // unique; defaults to id
	about   string
	timeout time.Duration // the metric counts as stuck after this long
	stock   bool          // needs a guest with a stock kernel
	redis   bool          // needs redis-benchmark

	// Exactly one of these is set. The last two need a cluster, and therefore a testbed session: cluster creates its
	// own cluster, while a probe shares one with other probes.
	measure func(*bench, context.Context) error
	cluster func(*bench, context.Context) error
	probe   func(*bench, *sampleSet) probe
}

func (m metric) key() string {
	if m.name != "" {
		return m.name
	}
	return m.id
}

func metrics() []metric {
	all := []metric{
		{id: "P1", about: "pause per checkpoint", measure: (*bench).pauses, timeout: 5 * time.Minute},
		{id: "P5", about: "bytes sent per dirtied byte", measure: (*bench).wire, timeout: 5 * time.Minute},
		{id: "P6", name: syncKey, about: "initial sync speed of a busy guest, and its throughput during the sync", measure: (*bench).initialSync, timeout: 5 * time.Minute},
		{id: "P9", about: "pause by guest size", measure: (*bench).growth, timeout: 5 * time.Minute},
		{id: "P9", name: "P9/pages", about: "page processing during the pause, across vCPU threads", measure: (*bench).pageWork, timeout: 5 * time.Minute},
		{id: "P2a", about: "throughput of a CPU-bound guest", probe: newComputeProbe, timeout: probeTimeout},
		{id: servingID, about: "throughput of a guest that serves requests", redis: true, probe: newServingProbe, timeout: probeTimeout},
		{id: "P2c", about: "throughput at 10,000 dirtied pages per second", probe: newDirtyProbe, timeout: probeTimeout},
		{id: latencyID, about: "added latency of a request", probe: newLatencyProbe, timeout: probeTimeout},
		{id: "P10", about: "disk writes with FLUSH", probe: newFlushProbe, timeout: probeTimeout},
		{id: linkDelayID, about: "effect of latency between the hosts", redis: true, probe: newLinkDelayProbe, timeout: probeTimeout},
		{id: "P7", about: "overhead of an idle guest", probe: newIdleProbe, timeout: probeTimeout},
	}
	for _, t := range failovers {
		all = append(all, metric{
			id: "P4", name: "P4/" + string(t.fault), about: "failover: " + captions.Replace(t.about), timeout: 15 * time.Minute,
			cluster: func(b *bench, ctx context.Context) error { return b.failovers(ctx, t) },
		})
	}
	for _, size := range stockSizes {
		all = append(all, metric{
			id: "P6", name: "P6/" + size, about: "longest reply gap of a stock kernel with " + size + " during the initial sync", timeout: 15 * time.Minute, stock: true,
			cluster: func(b *bench, ctx context.Context) error { return b.syncGap(ctx, size) },
		})
	}
	all = append(all, metric{id: stockMovesID, about: "longest wait of a stock kernel's clients in failovers and switchovers", timeout: 15 * time.Minute, stock: true, cluster: (*bench).stockMoves})
	all = append(all, metric{id: "P4h", about: "guest pause during the repair of a damaged page", timeout: 10 * time.Minute, cluster: (*bench).heals})
	all = append(all, metric{id: "P8", about: "memory overhead", timeout: 15 * time.Minute, redis: true, cluster: (*bench).footprint})
	all = append(all, metric{id: "P12", about: "client impact of a drill, a snapshot and a backup", timeout: 15 * time.Minute, redis: true, cluster: (*bench).upkeep})
	all = append(all, metric{id: lockstepID, about: "benefit of lockstep for one client", timeout: 15 * time.Minute, cluster: (*bench).lockstep})
	return append(all, metric{id: switchID, about: "planned switchover: the gap that clients see", timeout: 10 * time.Minute, cluster: (*bench).switchovers})
}

// selected returns the metrics with the given IDs or names, in measuring order, or all metrics if only is empty. "P2"
// matches P2a, P2b and P2c.
func selected(only []string) ([]metric, error) {
	all := metrics()
	if len(only) == 0 {
		return all, nil
	}
	wanted := make(map[string]bool)
	for _, id := range only {
		found := false
		for _, m := range all {
			if m.key() == id || m.id == id || strings.TrimRight(m.id, "abcdefghijklmnopqrstuvwxyz") == id {
				wanted[m.key()], found = true, true
			}
		}
		if !found {
			var names []string
			for _, m := range all {
				names = append(names, m.key())
			}
			return nil, fmt.Errorf("unknown metric %q; valid metrics: %s", id, strings.Join(names, ", "))
		}
	}
	return slices.DeleteFunc(all, func(m metric) bool { return !wanted[m.key()] }), nil
}

// bench is the state of one benchmark run.
type bench struct {
	report   *Report
	quick    bool
	stock    Stock
	progress io.Writer
	began    time.Time

	profiler *Profiler // nil if profiling is off
}

func (b *bench) add(r Row) {
	b.report.Rows = append(b.report.Rows, r)
	b.logf("%s, %s: %s %s (%d samples)", r.ID, r.caption(), number(r.Value), r.Unit, r.Samples)
}

func (b *bench) logf(format string, a ...any) {
	fmt.Fprintf(b.progress, "%7.1f s  %s\n", time.Since(b.began).Seconds(), fmt.Sprintf(format, a...))
}

// count returns the number of samples to take.
func (b *bench) count(normal, quick int) int {
	if b.quick {
		return quick
	}
	return normal
}

// run measures the metrics. A metric that fails does not stop the others, and its earlier rows stay in the report.
func (b *bench) run(ctx context.Context, what []metric) error {
	var errs []error
	try := func(group []metric, measure func(context.Context) error) {
		var names []string
		var limit time.Duration
		for _, m := range group {
			names = append(names, m.key())
			limit += m.timeout
			b.logf("%s: %s", m.key(), m.about)
		}
		limited, cancel := context.WithTimeout(ctx, limit)
		defer cancel()
		if err := measure(limited); err != nil {
			err = fmt.Errorf("%s: %w", strings.Join(names, ","), err)
			b.logf("%v", err)
			errs = append(errs, err)
		}
	}
	for len(what) > 0 && ctx.Err() == nil {
		n := 1
		for what[0].probe != nil && n < len(what) && what[n].probe != nil {
			n++ // consecutive probes share a cluster
		}
		group := what[:n]
		what = what[n:]
		switch m := group[0]; {
		case m.measure != nil:
			try(group, func(ctx context.Context) error { return m.measure(b, ctx) })
		case !testbed.InSession() && b.profiler != nil:
			try(group, func(ctx context.Context) error {
				return b.profiler.gather(func() error { return b.runInSession(ctx, group) })
			})
		case !testbed.InSession():
			try(group, func(ctx context.Context) error { return b.runInSession(ctx, group) })
		case m.cluster != nil:
			try(group, func(ctx context.Context) error { return m.cluster(b, ctx) })
		default:
			try(group, func(ctx context.Context) error { return b.runProbes(ctx, group) })
		}
	}
	return errors.Join(append(errs, ctx.Err())...)
}

// arguments returns the command line with which this binary measures group with the options of this run.
func (b *bench) arguments(group []metric) []string {
	var names []string
	for _, m := range group {
		names = append(names, m.key())
	}
	args := []string{"bench", "-o", "json", "--only", strings.Join(names, ",")}
	if b.quick {
		args = append(args, "--quick")
	}
	if b.stock.Kernel != "" {
		args = append(args, "--kernel", b.stock.Kernel, "--initrd", b.stock.Initrd, "--cmdline", b.stock.Cmdline)
	}
	if b.profiler != nil && hasProfile(group) {
		args = append(args, "--profile", b.profiler.dir)
	}
	return args
}

// runInSession measures group in a child process with its own testbed session, and adds its rows to the report.
func (b *bench) runInSession(ctx context.Context, group []metric) error {
	preflight := demo.PreflightStage
	if slices.ContainsFunc(group, func(m metric) bool { return m.redis }) {
		preflight = demo.Preflight
	}
	if err := preflight(); err != nil {
		return err
	}
	var out bytes.Buffer
	code, err := testbed.IsolateArgs(ctx, b.arguments(group), &out)
	if err != nil {
		return err
	}
	var r Report
	if out.Len() > 0 {
		if err := json.Unmarshal(out.Bytes(), &r); err != nil {
			return fmt.Errorf("read the session report: %w", err)
		}
	}
	b.report.Rows = append(b.report.Rows, r.Rows...)
	if code != 0 {
		return fmt.Errorf("the session exited with code %d; see its output above", code)
	}
	return nil
}
