package bench

import (
	"context"
	"fmt"
	"maps"
	"time"
)

const (
	flushTarget = 0.8
	flushBytes  = 4096
)

// flushProbe measures P10: the guest writes to its disk and flushes after each write.
type flushProbe struct {
	b        *bench
	patterns []pattern
}

// pattern is a disk access pattern and its samples.
type pattern struct {
	name  string
	work  workload
	rate  rates
	epoch *samples // writes per epoch
	last  map[string]Phase
}

func newFlushProbe(b *bench, t *sampleSet) probe {
	p := &flushProbe{b: b}
	for _, k := range []struct {
		name string
		more []string
	}{{"in order", nil}, {"at random", []string{"RANDOM"}}} {
		p.patterns = append(p.patterns, pattern{name: k.name, rate: newRates(t), epoch: t.samples(), work: workload{
			begin: append([]string{"LEDGER.SYNC", fmt.Sprint(flushBytes)}, k.more...), end: []string{"LEDGER.SYNC", "0"}, count: []string{"LEDGER.SYNCED"},
		}})
	}
	return p
}

func (p *flushProbe) collect(ctx context.Context, s *stage, protected bool) error {
	for i := range p.patterns {
		k := &p.patterns[i]
		before, written, err := s.written(ctx)
		if err != nil {
			return err
		}
		if err := k.rate.measureOf(ctx, s, k.work, p.b.count(4, 4), protected); err != nil {
			return fmt.Errorf("writes %s: %w", k.name, err)
		}
		if !protected {
			continue
		}
		after, now, err := s.written(ctx)
		if err != nil {
			return err
		}
		if after > before {
			k.epoch.add(float64(now-written) / float64(after-before))
		}
		k.last = s.epochs()
	}
	return nil
}

// written returns the number of epochs and of flushed writes so far.
func (s *stage) written(ctx context.Context) (epochs uint64, writes int64, err error) {
	counted, _, err := s.counters(ctx)
	if err != nil {
		return 0, 0, err
	}
	r, err := s.command("LEDGER.SYNCED")
	return counted.Epochs, r.Number, err
}

func (p *flushProbe) loads(s *stage) []Load {
	return []Load{s.steady("P10", "flushed writes", time.Second, p.patterns[0].work)}
}

func (p *flushProbe) rows() []Row {
	var rows []Row
	for _, k := range p.patterns {
		name := fmt.Sprintf("writes of %d bytes %s, each with a FLUSH", flushBytes, k.name)
		r := k.rate.wall.rateRow("P10", name, "1/s").toReach(flushTarget).
			withNote("one write at a time; guest, replica and daemons share the CPUs. The disks are files in the cluster directory: " +
				"the faster a FLUSH is there, the larger the relative overhead")
		r.Phases = map[string]Phase{"writes per epoch": k.epoch.phase("writes")}
		maps.Copy(r.Phases, k.last)
		rows = append(rows, r, k.rate.cpu.rateRow("P10", name+", by processor time", "1/s").withNote(byCPUTime))
	}
	return rows
}
