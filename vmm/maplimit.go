package vmm

import (
	"context"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/vmm/kvm"
	"github.com/pollux-ha/pollux/vmm/memory"
	"github.com/pollux-ha/pollux/vmm/platform"
)

const (
	// Bounds of the limit on a branch's mapped pages.
	minMappedLimit = 32 << 20 / memory.PageSize
	maxMappedLimit = 1 << 30 / memory.PageSize
	// zapTarget is how long KVM should take to drop them.
	zapTarget = 10 * time.Millisecond
	// mappedPollInterval is how often they are counted.
	mappedPollInterval = 20 * time.Millisecond
)

// initialMappedLimit is the limit until KVM has been timed.
var initialMappedLimit = 128 << 20 / memory.PageSize

// mappingLimiter keeps the failover time of a branch independent of its memory size. When a branch ends, KVM drops each
// page that it has mapped, and the guest can't run before that. So they are dropped earlier, whenever there are too
// many.
type mappingLimiter struct {
	mapped *kvm.Counter // nil: the guest is small, or KVM doesn't count its pages (before Linux 5.15)
	cancel context.CancelFunc
	done   sync.WaitGroup
}

func (l *mappingLimiter) open(m *Machine) {
	if m.ram.Pages() > 2*initialMappedLimit {
		l.mapped, _ = m.vm.Counter("pages_4k") // dirty logging rules out larger pages
	}
}

func (l *mappingLimiter) start(m *Machine) {
	if l.mapped == nil {
		return
	}
	var ctx context.Context
	ctx, l.cancel = context.WithCancel(context.Background())
	limit := uint64(initialMappedLimit)
	l.done.Go(func() {
		poll := time.NewTicker(mappedPollInterval)
		defer poll.Stop()
		for {
			select {
			case <-ctx.Done():
				return
			case <-poll.C:
			}
			if pages, err := l.mapped.Value(); err == nil && pages > limit {
				began := time.Now()
				m.zapMappings()
				limit = mappedLimit(pages, time.Since(began))
			}
		}
	})
}

// mappedLimit returns the next limit, given how long it took to drop pages. Scattered pages cost more, because each has
// its own page table.
func mappedLimit(pages uint64, took time.Duration) uint64 {
	return min(max(pages*uint64(zapTarget)/uint64(max(took, 1)), minMappedLimit), maxMappedLimit)
}

func (l *mappingLimiter) stop() {
	if l.cancel != nil {
		l.cancel()
	}
	l.done.Wait()
}

func (l *mappingLimiter) close() error {
	if l.stop(); l.mapped == nil {
		return nil
	}
	return l.mapped.Close()
}

// zapMappings makes KVM free its page tables for a large guest. A failure only costs time later.
func (m *Machine) zapMappings() {
	if m.limiter.mapped == nil {
		return
	}
	slot := uint32(len(m.slots) + 1) // after the flash memory's slot
	if err := m.vm.ZapMappings(slot, platform.ScratchPage, m.ram.Page(0)); err != nil {
		m.log.Warn("free KVM's page tables", zap.Error(err))
	}
}

// unmapPrefaulted undoes Prefault before a branch. It works in steps, so that a failover can cancel it.
func (m *Machine) unmapPrefaulted(cancelled func() bool) error {
	stop := func() bool { return cancelled != nil && cancelled() }
	if err := m.ram.UnmapAll(stop); err != nil {
		return err
	}
	if stop() {
		return ErrStopped
	}
	m.zapMappings()
	return nil
}
