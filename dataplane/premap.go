package dataplane

import (
	"context"
	"errors"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/vmm"
)

const (
	// premapInterval is how often a replica scans for memory that the guest has newly used on the primary.
	premapInterval = time.Minute
	// premapDelay delays the first scan to leave the CPUs free, because output has just begun to wait for the replica.
	premapDelay = 500 * time.Millisecond
)

// checkLoadable verifies that a machine state can be loaded here. On success it signals that the replica is complete.
func (p *process) checkLoadable(state []byte) error {
	if err := p.machine.LoadState(state); err != nil {
		return err
	}
	select {
	case p.replicaComplete <- struct{}{}:
	default:
	}
	return nil
}

// premapMemory maps a replica's memory in the background. The guest then reaches full speed sooner after a failover, and
// after a switchover the pages that it only reads are not sent back.
func (p *process) premapMemory(ctx context.Context) {
	timer := time.NewTimer(0)
	timer.Stop()
	defer timer.Stop()
	for {
		select {
		case <-p.replicaComplete:
			timer.Reset(premapDelay)
			continue
		case <-timer.C:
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
			timer.Reset(premapInterval)
		}
	}
}

// mapAll makes one pass over the memory. It sleeps as long as it works, to leave CPU time for other guests.
func (p *process) mapAll(ctx context.Context) error {
	for at := 0; at < p.machine.RAM().Pages() && ctx.Err() == nil; {
		begin := time.Now()
		next, err := p.machine.Prefault(at)
		if err != nil {
			return err
		}
		at = next
		time.Sleep(time.Since(begin))
	}
	return nil
}
