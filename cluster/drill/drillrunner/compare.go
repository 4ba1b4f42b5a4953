package drillrunner

import (
	"context"
	"errors"

	"github.com/pollux-ha/pollux/cluster/drill"
	"github.com/pollux-ha/pollux/cluster/host/supervisor/process"
	"github.com/pollux-ha/pollux/cluster/ipc"
)

// compare has a second fork get the guest's frames, until it has an outcome. The first one is of no use for that: its probes have changed it. And this way
// nothing that happens here can fail a probe.
func (r *run) compare(ctx context.Context) {
	r.change(func(s *drill.Result) { s.State, s.Comparison = drill.Comparing, &ipc.Comparison{} })
	note := func(f ipc.ForkState) {
		r.change(func(s *drill.Result) { s.Comparison = &f.Comparison })
	}
	f, cause := r.withFork(ctx, r.result.Request.Compare(), note, func(ctx context.Context, _ *process.Fork) { <-ctx.Done() })
	f.Comparison = compared(f, cause)
	note(f)
}

// compared is the outcome of a comparison, by what its fork has said last and by why that had to end.
func compared(f ipc.ForkState, cause error) ipc.Comparison {
	why := f.Over
	switch {
	case why != "":
	case errors.Is(cause, errTime):
		why = "the drill timed out"
	default:
		why = cause.Error()
	}
	return f.Comparison.Ended(ipc.Incomplete, why)
}
