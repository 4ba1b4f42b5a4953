package monitor

import (
	"context"
	"fmt"
	"regexp"
	"slices"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/fencing/edac"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/internal/throttle"
)

var moduleSyntax = regexp.MustCompile(`^[ -~]{1,200}$`)

// watchMemory counts the memory errors that the kernel has seen since the first poll.
func (l *Monitor) watchMemory() {
	for more := true; more; more = throttle.Sleep(l.deps.Tasks.Context(), memoryInterval) {
		l.count(l.modules.Poll())
	}
}

// count proposes to quarantine this host if its memory has had too many errors. Its guests then leave it (Evacuator).
func (l *Monitor) count(fresh []edac.Errors) {
	host := l.deps.Config.Name
	quarantined := slices.ContainsFunc(l.deps.Quarantine.On(host), func(o raftstate.Quarantine) bool { return o.Kind == raftstate.QuarantineFailing })
	if why := l.modules.Count(fresh, quarantined); why != "" && l.deps.Quarantine.Impose(raftstate.QuarantineFailing, host, why) {
		l.deps.Records.Note(audit.Fault, "", 0, map[string]any{"what": "this host's memory is about to fail", "reason": why})
	}
}

// Report counts memory errors that a management controller or a vendor's agent has seen.
func (l *Monitor) Report(ctx context.Context, e edac.Errors, operator string) error {
	if err := l.CheckReport(e); err != nil {
		return err
	}
	if err := l.deps.Operators.Record(ctx, operator, "", "report memory errors", map[string]any{"module": e.Module, "corrected": e.Corrected, "uncorrected": e.Uncorrected}); err != nil {
		return err
	}
	e.Module += " (reported)" // so that errors which the kernel has also seen don't count twice
	l.count([]edac.Errors{e})
	return nil
}

// CheckReport returns an error if a report of memory errors can't be accepted.
func (l *Monitor) CheckReport(e edac.Errors) error {
	switch {
	case !moduleSyntax.MatchString(e.Module) || e.Corrected+e.Uncorrected == 0:
		return fmt.Errorf("%w: specify the memory module (1 to 200 printable characters) and its error count", errdefs.ErrRefused)
	case l.deps.Role != pki.RoleHost:
		return fmt.Errorf("%w: %w", errdefs.ErrRefused, errdefs.ErrNoGuests)
	case l.deps.Config.Predict.Off:
		return fmt.Errorf("%w: %s does not count memory errors (predict.off in its configuration)", errdefs.ErrRefused, l.deps.Config.Name)
	}
	return nil
}
