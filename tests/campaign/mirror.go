package campaign

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/tools/demo"
)

// shortenRestartDelay lets incidents outlast the delay, so that the campaign has restarts.
func (r *run) shortenRestartDelay(ctx context.Context) error {
	_, err := r.stage.Node("w").Client().SetRestartDelay(ctx, demo.GuestName, console.SetRestartDelayRequest{RestartDelayMS: 1000, Operator: "campaign"})
	return err
}

// otherMode is where a mode change leads from a mode.
func (r *run) otherMode(from raftstate.OutputMode) raftstate.OutputMode {
	switch {
	case from != raftstate.Mirror:
		return raftstate.Mirror
	case r.options.Mode == raftstate.Mirror:
		return raftstate.Checkpoints
	}
	return r.options.Mode
}

// changeMode waits for the change only if no other incident can keep it from completing.
func (r *run) changeMode(ctx context.Context, s *stroke) error {
	mode := r.otherMode(s.guest.Spec.Mode)
	if s.variant = "to " + string(mode.Named()); s.alone {
		return r.setMode(ctx, mode)
	}
	return r.requestMode(ctx, mode)
}

func (r *run) requestMode(ctx context.Context, mode raftstate.OutputMode) error {
	ctx, cancel := context.WithTimeout(ctx, r.options.times(10*time.Second))
	defer cancel()
	_, err := r.stage.Node("w").Client().SetMode(ctx, demo.GuestName, console.SetModeRequest{Mode: mode.Named(), Operator: "campaign"})
	return err
}

// setMode returns when the guest is replicated in a mode. It retries, because the cluster may still be recovering.
func (r *run) setMode(ctx context.Context, mode raftstate.OutputMode) error {
	ctx, cancel := context.WithTimeout(ctx, r.options.waitTimeout())
	defer cancel()
	if _, err := r.stage.AwaitHealthy(ctx); err != nil {
		return err
	}
	for err := r.requestMode(ctx, mode); err != nil; err = r.requestMode(ctx, mode) {
		if pause(ctx, r.random, time.Second); ctx.Err() != nil {
			return fmt.Errorf("set mode %s: %w", mode.Named(), err)
		}
	}
	_, err := r.stage.AwaitGuest(ctx, "the mode had changed", func(g *console.Guest) bool {
		return g.Spec.Mode.Named() == mode.Named() && g.Assignment.Mode == raftstate.Protected && g.Assignment.Mirrored == (mode == raftstate.Mirror)
	})
	return err
}

// reconnectAtRestarts closes the clients' connections whenever the guest restarts. A client whose request was received before the restart
// would otherwise wait until TCP keepalive notices.
func (r *run) reconnectAtRestarts(ctx context.Context, g *console.Guest) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var watching sync.WaitGroup
	watching.Go(func() {
		for last := g.Assignment.Restarted; ctx.Err() == nil; {
			if now, err := r.stage.Refresh(ctx); err == nil && now.Assignment.Restarted > last {
				last = now.Assignment.Restarted
				r.progressf("restarted on %s in term %d", now.Primary, last)
				r.lines.cut()
			}
		}
	})
	return func() { cancel(); watching.Wait() }
}

// dropConnections ends what may be left from before a restart.
func (r *run) dropConnections() {
	r.lines.cut()
	if r.load != nil {
		_ = r.load.Stop() // redis-benchmark gives up when its connections end
		r.load = nil
	}
}

// checkMirror finds a restart without a cause, and a mode change that went through a time without a replica.
func (o *Outcome) checkMirror(mode raftstate.OutputMode) error {
	moves := o.has(Switchover) || o.has(DaemonEnd)
	cause := slices.ContainsFunc(o.Incidents, func(i Incident) bool {
		e := effects[i.Kind]
		return e.line || e.copy && (i.Target == Primary || i.Target == Replica && moves)
	})
	switch {
	case o.Restarted && mode != raftstate.Mirror && !o.has(Mode):
		return errors.New("a fault-tolerant guest has restarted")
	case o.Restarted && !cause:
		return errors.New("the guest has restarted, though neither its primary nor its stream has failed")
	case len(o.Incidents) == 1 && o.has(Mode) && o.TermAfter-o.TermBefore > 2: // there and back
		return fmt.Errorf("a mode change takes one term, and the term rose from %d to %d", o.TermBefore, o.TermAfter)
	}
	return nil
}
