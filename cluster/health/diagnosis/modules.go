package diagnosis

import (
	"fmt"
	"time"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/fencing"
	"github.com/pollux-ha/pollux/fencing/edac"
)

// Modules counts the errors of a host's memory modules and decides when the host can't be trusted any more.
type Modules struct {
	cfg config.Predict

	corrected, uncorrected *fencing.Flap
}

// NewModules returns a counter with the configured limits.
func NewModules(c config.Predict) *Modules {
	m := &Modules{cfg: c}
	m.Forget()
	return m
}

// Forget resets the count.
func (m *Modules) Forget() {
	m.corrected = fencing.NewFlap(m.cfg.CorrectableErrors, m.cfg.Within.D())
	m.uncorrected = fencing.NewFlap(m.cfg.UncorrectableErrors, m.cfg.Within.D())
}

// Count adds new errors. It returns why the host's memory is about to fail, or "".
func (m *Modules) Count(now time.Duration, fresh []edac.Errors) string {
	many := func(f *fencing.Flap, module string, n uint64, limit int) bool {
		for range min(n, uint64(limit)) {
			if f.Fault(module, now) {
				return true
			}
		}
		return false
	}
	why := ""
	for _, e := range fresh {
		if many(m.corrected, e.Module, e.Corrected, m.cfg.CorrectableErrors) {
			why = fmt.Sprintf("memory module %s has had %d corrected errors within %v", e.Module, m.cfg.CorrectableErrors, m.cfg.Within)
		}
		if many(m.uncorrected, e.Module, e.Uncorrected, m.cfg.UncorrectableErrors) {
			return fmt.Sprintf("memory module %s has had %d uncorrectable errors within %v", e.Module, m.cfg.UncorrectableErrors, m.cfg.Within)
		}
	}
	return why
}
