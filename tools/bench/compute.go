package bench

import (
	"context"
	"time"
)

const computeTarget = 0.98

// computeProbe measures P2a: a CPU-bound guest with a working set of a few pages.
type computeProbe struct {
	b    *bench
	rate rates
	last map[string]Phase
}

func newComputeProbe(b *bench, t *sampleSet) probe { return &computeProbe{b: b, rate: newRates(t)} }

func (p *computeProbe) collect(ctx context.Context, s *stage, protected bool) error {
	err := p.rate.measure(ctx, s, p.b.count(4, 4), protected)
	if protected {
		p.last = s.epochs()
	}
	return err
}

func (p *computeProbe) loads(s *stage) []Load {
	return []Load{s.steady("P2a", "computing", time.Second, computing)}
}

func (p *computeProbe) rows() []Row {
	const name = "computing, small working set"
	r := p.rate.wall.rateRow("P2a", name, "iterations/s").toReach(computeTarget).
		withNote("one vCPU in a loop; it shares the CPUs with the replica, the daemons and other processes")
	r.Phases = p.last
	return []Row{r, p.rate.cpu.rateRow("P2a", name+", by processor time", "iterations/s").withNote(byCPUTime)}
}

const byCPUTime = "per second of CPU time of the primary's data-plane process: the overhead on the primary when it gets less than a full CPU"

// rates holds samples of the guest's throughput.
type rates struct {
	wall *pair // units of work per second
	cpu  *pair // units of work per second of the primary's CPU time
}

func newRates(t *sampleSet) rates { return rates{wall: t.pair(), cpu: t.pair()} }

// workload is a background load in the guest, given as the commands that start it, stop it and read its progress.
type workload struct{ begin, end, count []string }

var computing = workload{begin: []string{"LEDGER.BURN", "1"}, end: []string{"LEDGER.BURN", "0"}, count: []string{"LEDGER.COUNT"}}

// measure runs the CPU-bound workload and takes n samples of its throughput.
func (r *rates) measure(ctx context.Context, s *stage, n int, protected bool) error {
	return r.measureOf(ctx, s, computing, n, protected)
}

func (r *rates) measureOf(ctx context.Context, s *stage, work workload, n int, protected bool) (err error) {
	if _, err := s.command(work.begin...); err != nil {
		return err
	}
	defer func() {
		if _, e := s.command(work.end...); err == nil {
			err = e
		}
	}()
	type point struct {
		count int64
		at    time.Time
		cpu   time.Duration
	}
	takeSample := func() (p point, err error) {
		reply, err := s.command(work.count...)
		if err != nil {
			return p, err
		}
		p.count, p.at = reply.Number, time.Now()
		p.cpu, err = s.CPUTime(s.primary)
		return p, err
	}
	if err := wait(ctx, 300*time.Millisecond); err != nil { // let the scheduler place the thread
		return err
	}
	before, err := takeSample()
	if err != nil {
		return err
	}
	return s.Undisturbed(func() error {
		for range n {
			if err := wait(ctx, 500*time.Millisecond); err != nil {
				return err
			}
			now, err := takeSample()
			if err != nil {
				return err
			}
			count := float64(now.count - before.count)
			r.wall.of(protected).add(count / now.at.Sub(before.at).Seconds())
			if on := now.cpu - before.cpu; on > 0 {
				r.cpu.of(protected).add(count / on.Seconds())
			}
			before = now
		}
		return nil
	})
}
