package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/tools/bench/perf"
	"github.com/pollux-ha/pollux/tools/demo"
	"github.com/pollux-ha/pollux/tools/testbed"
)

// sampleInterval is the time between two samples of a CPU. Taking a sample costs a few microseconds.
const sampleInterval = 250 * time.Microsecond

// profiledIDs lists the metrics that can be profiled.
var profiledIDs = []string{"P2a", servingID, "P2c", latencyID, "P10", switchID, syncKey, "P7", linkDelayID}

func hasProfile(group []metric) bool {
	return slices.ContainsFunc(group, func(m metric) bool { return slices.Contains(profiledIDs, m.key()) })
}

// Load is a load on the guest that can be profiled.
type Load struct {
	ID, Case string // of its row
	Own      bool   // this process is the client
	Unit     string // what counts as one request; defaults to "request"
	Moves    bool   // the hosts swap roles, so the primary's counters cannot be compared
	Run      func(ctx context.Context) (requests int, err error)
}

// steady returns a load in which the guest runs the workloads for d, or idles if there are none.
func (s *stage) steady(id, name string, d time.Duration, work ...workload) Load {
	return Load{ID: id, Case: name, Unit: "millisecond", Run: func(ctx context.Context) (n int, err error) {
		for _, w := range work {
			if _, err := s.command(w.begin...); err != nil {
				return 0, err
			}
			defer func() {
				_, failed := s.command(w.end...)
				err = cmp.Or(err, failed)
			}()
		}
		return int(d.Milliseconds()), wait(ctx, d)
	}}
}

// loader is a probe whose loads can be profiled.
type loader interface {
	loads(*stage) []Load
}

// loadCost is the cost of one load on a solo or protected guest. All fields but pages and requests are per request.
type loadCost struct {
	budget   perf.Budget
	kvm      map[string]float64 // KVM's counters
	epochs   float64
	bytes    float64 // on the wire
	pages    ipc.Sent
	requests int // the number of requests that pages covers
}

// profiled holds the cost of a load with and without protection.
type profiled struct {
	Load
	solo, protected *loadCost
}

// Profiler attributes the CPU time of requests to causes, and writes the results to a directory. The figures of a
// report are measured without it.
type Profiler struct {
	dir      string
	report   *Report
	logf     func(format string, a ...any)
	profiled []*profiled
	gathered []byte // the budgets of finished sessions
}

// NewProfiler creates dir. If sampling is unavailable it fails at once, not after minutes of measuring.
func NewProfiler(dir string, r *Report, logf func(format string, a ...any)) (*Profiler, error) {
	s, err := perf.Start(time.Second)
	if err != nil {
		return nil, err
	}
	s.Stop()
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, fmt.Errorf("create the profile directory: %w", err)
	}
	// The session that writes there may have another working directory.
	if dir, err = filepath.Abs(dir); err != nil {
		return nil, err
	}
	return &Profiler{dir: dir, report: r, logf: logf}, nil
}

// Take profiles a load on the guest in its current state, protected or solo.
func (pr *Profiler) Take(ctx context.Context, cluster *demo.Stage, l Load, protected bool) error {
	pr.logf("profile of %s, %s, protected: %v", l.ID, l.Case, protected)
	found, err := pr.profile(ctx, &stage{Stage: cluster}, l, protected)
	if err != nil {
		return fmt.Errorf("profile of %s, %s: %w", l.ID, l.Case, err)
	}
	i := slices.IndexFunc(pr.profiled, func(p *profiled) bool { return p.ID == l.ID && p.Case == l.Case })
	if i < 0 {
		i = len(pr.profiled)
		pr.profiled = append(pr.profiled, &profiled{Load: l})
	}
	if protected {
		pr.profiled[i].protected = found
	} else {
		pr.profiled[i].solo = found
	}
	return pr.writeBudgets()
}

// takeLocalPair profiles a load on a primary and a replica that are both in this process. The load runs only once, so
// the budget includes the sampling overhead.
func (pr *Profiler) takeLocalPair(ctx context.Context, l Load) error {
	pr.logf("profile of %s, %s", l.ID, l.Case)
	sampler, err := perf.Start(sampleInterval)
	if err != nil {
		return err
	}
	n, err := l.Run(ctx)
	samples := sampler.Stop()
	if err != nil {
		return err
	}
	named, err := samples.Name(testbed.Binary, map[int]perf.Component{os.Getpid(): perf.Primary})
	if err != nil {
		return fmt.Errorf("profile of %s, %s: %w", l.ID, l.Case, err)
	}
	named.Assign(perf.Replica, "bench.(*localPair).serve")
	pr.profiled = []*profiled{{Load: l, protected: &loadCost{budget: named.Budget(1 / float64(n))}}}
	return errors.Join(writeFolded(filepath.Join(pr.dir, l.file(true)), named), pr.gather(pr.writeBudgets))
}

// profiles profiles the probes' loads, if profiling is on.
func (b *bench) profiles(ctx context.Context, s *stage, probes []probe, protected bool) error {
	for _, p := range probes {
		p, ok := p.(loader)
		if !ok || b.profiler == nil {
			continue
		}
		for _, l := range p.loads(s) {
			if err := b.profiler.Take(ctx, s.Stage, l, protected); err != nil {
				return err
			}
		}
	}
	return nil
}

// profile runs a load twice: first without sampling, for the counters and the elapsed time, then with sampling.
func (pr *Profiler) profile(ctx context.Context, s *stage, l Load, protected bool) (*loadCost, error) {
	before, _, err := s.counters(ctx)
	if err != nil {
		return nil, err
	}
	var found loadCost
	var plain, sampled time.Duration
	var samples *perf.Samples
	measure := func() error {
		counted, err := perf.KVMCounters()
		if err != nil {
			pr.logf("without KVM's counters: %v", err)
		}
		begin := time.Now()
		n, err := l.Run(ctx)
		if err != nil {
			return err
		}
		plain = time.Since(begin) / time.Duration(n)
		if now, err := perf.KVMCounters(); err == nil {
			found.kvm = make(map[string]float64)
			for name, v := range now {
				if v > counted[name] {
					found.kvm[name] = float64(v-counted[name]) / float64(n)
				}
			}
		}
		sampler, err := perf.Start(sampleInterval)
		if err != nil {
			return err
		}
		begin = time.Now()
		m, err := l.Run(ctx)
		sampled = time.Since(begin)
		samples = sampler.Stop()
		found.requests = n + m
		return err
	}
	if l.Moves {
		err = measure() // the load polls the daemons for the end of each switchover
	} else if err = s.Undisturbed(measure); err == nil {
		err = found.since(ctx, s, before)
	}
	if err != nil {
		return nil, err
	}
	components, err := s.components(ctx, l)
	if err != nil {
		return nil, err
	}
	named, err := samples.Name(testbed.Binary, components)
	if err != nil {
		return nil, err
	}
	found.budget = named.Budget(float64(plain) / float64(sampled))
	return &found, writeFolded(filepath.Join(pr.dir, l.file(protected)), named)
}

// since records what the primary has sent since the status before.
func (found *loadCost) since(ctx context.Context, s *stage, before ipc.Status) error {
	after, _, err := s.counters(ctx)
	if err != nil {
		return err
	}
	if after.Term != before.Term || after.Mode != before.Mode {
		return fmt.Errorf("the guest was %s in term %d and is %s in term %d: %w", before.Mode, before.Term, after.Mode, after.Term, errStateChanged)
	}
	found.epochs = float64(after.Epochs-before.Epochs) / float64(found.requests)
	found.bytes = float64(after.WireBytes-before.WireBytes) / float64(found.requests)
	found.pages = ipc.Sent{
		Unchanged: after.Sent.Unchanged - before.Sent.Unchanged, Delta: after.Sent.Delta - before.Sent.Delta,
		Zero: after.Sent.Zero - before.Sent.Zero, Whole: after.Sent.Whole - before.Sent.Whole,
	}
	return nil
}

// file returns the name of the file for the load's samples.
func (l Load) file(protected bool) string {
	state := "alone"
	if protected {
		state = "protected"
	}
	fields := strings.FieldsFunc(l.Case, func(r rune) bool { return !unicode.IsLetter(r) && !unicode.IsDigit(r) })
	return fmt.Sprintf("%s-%s-%s.folded", l.ID, strings.Join(fields, "-"), state)
}

func writeFolded(path string, p *perf.Profile) error {
	f, err := os.Create(path)
	if err != nil {
		return err
	}
	return errors.Join(p.WriteFolded(f), f.Close())
}

// components maps the PIDs of the cluster's processes to their components.
func (s *stage) components(ctx context.Context, l Load) (map[int]perf.Component, error) {
	g, err := s.Refresh(ctx)
	if err != nil {
		return nil, err
	}
	all := make(map[int]perf.Component)
	for _, name := range []string{"a", "b", "w"} {
		processes, err := s.Node(name).Processes()
		if err != nil {
			return nil, err
		}
		for _, p := range processes {
			switch {
			case !slices.Contains(p.Argv, "dataplane"):
				all[p.PID] = perf.Daemons
			case name == g.Primary:
				all[p.PID] = perf.Primary
			default:
				all[p.PID] = perf.Replica
			}
		}
	}
	if l.Own {
		all[os.Getpid()] = perf.Client
	}
	return all, nil
}
