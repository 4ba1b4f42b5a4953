package bench

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pollux-ha/pollux/vmm"
)

const (
	pauseTarget = 1.3
	pauseMemory = 64 << 20 // guest memory in bytes

	growTarget = 1.2
	growPages  = 512
)

// pauses measures the guest's pause per checkpoint (P1).
func (b *bench) pauses(ctx context.Context) error {
	for _, pages := range []int{100, 1000, 4000} {
		row, err := b.pauseRow(ctx, pages)
		if err != nil {
			return fmt.Errorf("%d pages: %w", pages, err)
		}
		b.add(row)
	}
	return nil
}

// pauser alternates two kinds of pause: full checkpoints, and a baseline with only the unavoidable work. Each kind has
// its own arena, so neither finds warmer caches than the other.
type pauser struct {
	guest      *scatter
	full, bare *vmm.Capture
	requested  time.Time
	done       chan error

	stayPaused bool          // the guest stays paused between its turns
	baseline   bool          // the next pause measures the baseline
	wrote      time.Duration // time that the guest's writes took in the last turn
	took       time.Duration // of the last checkpoint, from the request until the guest may resume
	base       time.Duration // of the last baseline
}

// newPauser returns a pauser whose guest writes to the given number of pages per turn.
func newPauser(ctx context.Context, memoryBytes uint64, cpus, pages int) (p *pauser, err error) {
	capacity := pages + 64 // headroom for the mailbox
	p = &pauser{full: vmm.NewCapture(capacity), bare: vmm.NewCapture(capacity), done: make(chan error, 1)}
	if p.guest, err = newScatter(memoryBytes, cpus, pages, noPage, p.onPause); err != nil {
		return nil, err
	}
	err = p.guest.configure(changes{pages: pages, minBytes: 8, maxBytes: 8})
	for range 5 {
		if err == nil {
			err = p.turn(ctx, false)
		}
	}
	if err != nil {
		return nil, errors.Join(err, p.guest.close())
	}
	return p, nil
}

// onPause runs on the vCPU's thread, as in production.
func (p *pauser) onPause(pause *vmm.Pause) bool {
	if !p.baseline {
		err := pause.Capture(p.full)
		p.took = time.Since(p.requested)
		p.done <- err
		return !p.stayPaused
	}
	// The pages of the last checkpoint are dirty again, so the baseline copies them without consulting the dirty log.
	// Stopping and saving the state are the same for both kinds.
	ram, arena := p.guest.machine.RAM(), p.bare.Data[:cap(p.bare.Data)]
	begin := time.Now()
	for _, page := range p.full.Pages {
		arena = arena[copy(arena, ram.Page(int(page))):]
	}
	copied := time.Since(begin)
	err := pause.Capture(p.bare) // times the other two phases, and keeps pages from counting twice
	p.base = p.bare.Timings.Stop + p.bare.Timings.State + copied
	p.done <- err
	return !p.stayPaused
}

// turn makes the guest write its pages and then pauses it.
func (p *pauser) turn(ctx context.Context, baseline bool) error {
	p.guest.machine.Resume()
	begin := time.Now()
	if err := p.guest.write(ctx); err != nil {
		return err
	}
	p.baseline, p.requested = baseline, time.Now()
	p.wrote = p.requested.Sub(begin)
	p.guest.machine.RequestPause()
	select {
	case err := <-p.done:
		return err
	case <-ctx.Done():
		return fmt.Errorf("the guest did not pause: %w", context.Cause(ctx))
	}
}

// checkpoint takes a checkpoint and adds the durations of its phases to split.
func (p *pauser) checkpoint(ctx context.Context, pages int, split phases) error {
	if err := p.turn(ctx, false); err != nil {
		return err
	}
	if n := len(p.full.Pages); n < pages || n > pages+8 { // the mailbox is dirty too
		return fmt.Errorf("%d pages are dirty, but the guest writes to %d", n, pages)
	}
	t := p.full.Timings
	split.add("stop", t.Stop)
	split.add("harvest", t.Harvest)
	split.add("copy", t.Copy)
	split.add("state", t.State)
	split.add("clear", t.Clear)
	return nil
}

func (b *bench) pauseRow(ctx context.Context, pages int) (_ Row, err error) {
	p, err := newPauser(ctx, pauseMemory, 1, pages)
	if err != nil {
		return Row{}, err
	}
	defer func() { err = errors.Join(err, p.guest.close()) }()
	var full, base samples
	split := phases{}
	for i := range b.count(300, 60) {
		for _, baseline := range []bool{i%2 == 0, i%2 != 0} {
			if baseline {
				err = p.turn(ctx, true)
			} else {
				err = p.checkpoint(ctx, pages, split)
			}
			if err != nil {
				return Row{}, err
			}
		}
		full.addTime(p.took)
		base.addTime(p.base)
	}
	return row("P1", fmt.Sprintf("%d pages", pages), "ms", full).against(base.median()).atMost(pauseTarget).split(split).
		withNote("from the request until the vCPU can resume; baseline: stopping it, saving its state and copying the same pages, alternating with the checkpoints"), nil
}

// growth measures how guest size affects the cost of an epoch with the same dirty pages (P9). Most guest memory is
// never touched, so it needs no host memory.
func (b *bench) growth(ctx context.Context) (err error) {
	type size struct {
		name        string
		memoryBytes uint64
		cpus        int
		p           *pauser
		took, epoch samples
		split       phases
	}
	sizes := []*size{
		{name: "4 GiB, 1 vCPU", memoryBytes: 4 << 30, cpus: 1},
		{name: "64 GiB, 1 vCPU", memoryBytes: 64 << 30, cpus: 1},
		{name: "512 GiB, 1 vCPU", memoryBytes: 512 << 30, cpus: 1},
		{name: "4 GiB, 2 vCPUs", memoryBytes: 4 << 30, cpus: 2},
		{name: "4 GiB, 4 vCPUs", memoryBytes: 4 << 30, cpus: 4},
	}
	for i := range b.count(200, 40) {
		for _, s := range sizes {
			if i == 0 {
				s.split = phases{}
				if s.p, err = newPauser(ctx, s.memoryBytes, s.cpus, growPages); err != nil {
					return fmt.Errorf("%s: %w", s.name, err)
				}
				defer func() { err = errors.Join(err, s.p.guest.close()) }()
				s.p.stayPaused = true
			}
			if err := s.p.checkpoint(ctx, growPages, s.split); err != nil {
				return fmt.Errorf("%s: %w", s.name, err)
			}
			s.took.addTime(s.p.took)
			s.epoch.addTime(s.p.wrote + s.p.took)
		}
	}
	for _, of := range []struct {
		what, note string
		samples    func(*size) samples
	}{
		{"pause", "the same pause for larger guests", func(s *size) samples { return s.took }},
		{"epoch", "the time to write to these pages, plus the pause", func(s *size) samples { return s.epoch }},
	} {
		for i, s := range sizes {
			r := row("P9", fmt.Sprintf("%s, %d pages, %s", of.what, growPages, s.name), "ms", of.samples(s))
			if of.what == "pause" {
				r = r.split(s.split)
			}
			if i > 0 {
				r = r.against(of.samples(sizes[0]).median()).atMost(growTarget).
					withNote("%s; additional vCPUs are halted and need fewer KVM calls. The guests run in turn and are paused in between", of.note)
			}
			b.add(r)
		}
	}
	return nil
}
