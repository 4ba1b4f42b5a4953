package drillrunner

import (
	"context"
	"errors"

	"github.com/pollux-ha/pollux/cluster/drill"
	"github.com/pollux-ha/pollux/cluster/host/supervisor/process"
	"github.com/pollux-ha/pollux/cluster/ipc"
)

// compare feeds the guest's frames to a second fork until there is an outcome. The first fork is unusable for that,
// because the probes have changed it. This also ensures that the comparison can't fail a probe.
func (r *run) compare(ctx context.Context) {
	r.change(func(s *drill.Result) { s.State, s.Comparison = drill.Comparing, &ipc.Comparison{} })
	note := func(f ipc.ForkState) {
		r.change(func(s *drill.Result) { s.Comparison = &f.Comparison })
	}
	f, cause := r.withFork(ctx, r.result.Request.Compare(), note, func(ctx context.Context, _ *process.Fork) { <-ctx.Done() })
	f.Comparison = comparisonResult(f, cause)
	note(f)
}

// comparisonResult returns the outcome of a comparison, from its fork's last state and the reason why it had to end.
func comparisonResult(f ipc.ForkState, cause error) ipc.Comparison {
	why := f.ExitReason
	switch {
	case why != "":
	case errors.Is(cause, errTimeout):
		why = "the drill timed out"
	default:
		why = cause.Error()
	}
	return f.Comparison.Ended(ipc.Incomplete, why)
}
