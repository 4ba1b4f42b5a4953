package bench

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pollux-ha/pollux/vmm"
	"github.com/pollux-ha/pollux/vmm/memory"
)

const (
	dirtyTarget = 0.90
	dirtyRate   = 10_000 // pages per second
	dirtyBytes  = 200    // changed in each page
)

var writing = workload{begin: []string{"LEDGER.DIRTY", fmt.Sprint(dirtyRate), fmt.Sprint(dirtyBytes)}, end: []string{"LEDGER.DIRTY", "0", "0"}}

// dirtyProbe measures P2c: the guest writes to many pages and computes in the remaining time.
type dirtyProbe struct {
	b      *bench
	rate   rates
	faults *samples // dirty pages per second; each cost one write fault
	wire   *samples // bytes on the wire per page
	last   map[string]Phase
}

func newDirtyProbe(b *bench, t *sampleSet) probe {
	return &dirtyProbe{b: b, rate: newRates(t), faults: t.samples(), wire: t.samples()}
}

func (p *dirtyProbe) collect(ctx context.Context, s *stage, protected bool) (err error) {
	if _, err := s.command(writing.begin...); err != nil {
		return err
	}
	defer func() {
		if _, e := s.command(writing.end...); err == nil {
			err = e
		}
	}()
	before, then, err := s.counters(ctx)
	if err != nil {
		return err
	}
	if err := p.rate.measure(ctx, s, p.b.count(4, 4), protected); err != nil || !protected {
		return err
	}
	after, now, err := s.counters(ctx)
	if err != nil {
		return err
	}
	if pages := float64(after.DirtyPages - before.DirtyPages); pages > 0 {
		p.faults.add(pages / now.Sub(then).Seconds())
		p.wire.add(float64(after.WireBytes-before.WireBytes) / pages)
	}
	p.last = s.epochs()
	return nil
}

func (p *dirtyProbe) loads(s *stage) []Load {
	return []Load{s.steady("P2c", "writing to pages", time.Second, writing, computing)}
}

func (p *dirtyProbe) rows() []Row {
	name := fmt.Sprintf("%d pages/s, %d bytes changed", dirtyRate, dirtyBytes)
	measured := p.rate.wall.rateRow("P2c", name+", as measured", "iterations/s").
		withNote("loop iterations between the writes")
	measured.Phases = p.last
	rows := []Row{measured, p.rate.cpu.rateRow("P2c", name+", as measured, by processor time", "iterations/s").withNote(byCPUTime)}
	fault, err := faultCost(p.b.count(60, 20))
	if err != nil {
		p.b.logf("the cost of a write fault: %v", err)
		return rows
	}
	cost, faults, solo := fault.median(), p.faults.median(), p.rate.wall.baseline()
	rows = append(rows, row("P2c", "write fault of a watched page, alone", "us", fault).
		withNote("time of a write to a tracked page minus that of a write to an untracked page: the inherent cost of KVM's dirty log"))
	var without samples
	for _, v := range *p.rate.wall.protected {
		without.add(v + solo*faults*cost/1e6)
	}
	rows = append(rows,
		row("P2c", name+", without KVM's write faults", "iterations/s", without).against(solo).toReach(dirtyTarget).
			withNote("as measured, corrected for %.0f write faults per second of %.2f us each", faults, cost),
		row("P5", fmt.Sprintf("cluster, %s", name), "bytes/page", *p.wire).against(memory.PageSize).
			withNote("from the primary's counters, excluding TLS; the changed bytes alone are %.3f of the page: for reference only", float64(dirtyBytes)/memory.PageSize))
	return rows
}

// faultCost measures the cost of the first write to a tracked page, in microseconds.
func faultCost(n int) (s samples, err error) {
	const pages = 2000
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	capture, captured := vmm.NewCapture(wireMemory/memory.PageSize), make(chan error, 1)
	g, err := newScatter(wireMemory, 1, pages, everyPage, func(p *vmm.Pause) bool {
		captured <- p.Capture(capture)
		return true
	})
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, g.close()) }()
	if err := g.configure(changes{pages: pages, minBytes: 8, maxBytes: 8}); err != nil {
		return nil, err
	}
	timed := func() (time.Duration, error) {
		begin := time.Now()
		err := g.write(ctx)
		return time.Since(begin), err
	}
	for i := range n + 2 {
		for range 2 { // pages that are written in every epoch would not be write-protected
			g.machine.RequestPause()
			if err := <-captured; err != nil {
				return nil, err
			}
		}
		tracked, err := timed()
		if err != nil {
			return nil, err
		}
		untracked, err := timed()
		if err != nil {
			return nil, err
		}
		if i >= 2 { // the page tables are populated by now
			s.add(float64(tracked-untracked) / float64(time.Microsecond) / pages)
		}
	}
	return s, nil
}
