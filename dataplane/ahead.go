package dataplane

import (
	"context"
	"errors"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/vmm"
)

const (
	// aheadEvery is how often a replica scans for memory that the guest has newly used on the primary.
	aheadEvery = time.Minute
	// aheadAfter delays the first scan to leave the CPUs free, because output has just begun to wait for the replica.
	aheadAfter = 500 * time.Millisecond
)

// loadable verifies that a machine state can be loaded here. On success it signals that the replica is complete.
func (p *process) loadable(state []byte) error {
	if err := p.machine.LoadState(state); err != nil {
		return err
	}
	select {
	case p.whole <- struct{}{}:
	default:
	}
	return nil
}

// mapAhead maps a replica's memory in the background. The guest then reaches full speed sooner after a failover, and
// after a switchover the pages that it only reads are not sent back.
func (p *process) mapAhead(ctx context.Context) {
	again := time.NewTimer(0)
	again.Stop()
	defer again.Stop()
	for {
		select {
		case <-p.whole:
			again.Reset(aheadAfter)
			continue
		case <-again.C:
		case <-ctx.Done():
			return
		}
		err := p.mapAll(ctx)
		switch {
		case errors.Is(err, errors.ErrUnsupported):
			p.log.Info("memory is mapped once the guest uses it", zap.Error(err))
			return
		case errors.Is(err, vmm.ErrRunning), errors.Is(err, vmm.ErrStopped): // idle until this is a replica again
		default:
			if err != nil {
				p.log.Info("not all memory is mapped before the guest uses it", zap.Error(err))
			}
			again.Reset(aheadEvery)
		}
	}
}

// mapAll makes one pass over the memory. It sleeps as long as it works, to leave CPU time for other guests.
func (p *process) mapAll(ctx context.Context) error {
	for at := 0; at < p.machine.RAM().Pages() && ctx.Err() == nil; {
		begin := time.Now()
		next, err := p.machine.MapAhead(at)
		if err != nil {
			return err
		}
		at = next
		time.Sleep(time.Since(begin))
	}
	return nil
}
