package sensors

import (
	"sync"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/health/diagnosis"
	"github.com/pollux-ha/pollux/fencing"
	"github.com/pollux-ha/pollux/fencing/edac"
)

// Modules monitors the errors of this host's memory modules.
type Modules struct {
	sysDir string
	log    *zap.Logger

	// Owned by the polling goroutine:
	last      []edac.Errors
	lastError string // the last error that was logged

	mu      sync.Mutex
	counter *diagnosis.Modules
}

// NewModules returns a monitor with the configured limits.
func NewModules(cfg *config.Config, log *zap.Logger) *Modules {
	return &Modules{sysDir: cfg.SysDir, log: log, counter: diagnosis.NewModules(cfg.Predict)}
}

// Poll returns the errors that the kernel has counted since the last poll. The first poll returns none, because they
// may be old.
func (m *Modules) Poll() (fresh []edac.Errors) {
	all, err := edac.Read(m.sysDir)
	if err != nil && err.Error() != m.lastError {
		m.lastError = err.Error()
		m.log.Error("errors of this host's memory are not counted", zap.Error(err))
	}
	fresh, m.last = edac.Since(m.last, all), all
	return fresh
}

// Count adds new errors. It returns why the host's memory is about to fail, or "". While the host is quarantined for
// that, nothing counts, so that the count restarts when an operator readmits it.
func (m *Modules) Count(fresh []edac.Errors, quarantined bool) string {
	m.mu.Lock()
	defer m.mu.Unlock()
	if quarantined {
		m.counter.Forget()
		return ""
	}
	for _, e := range fresh {
		m.log.Warn("memory errors", zap.String("module", e.Module), zap.Uint64("corrected", e.Corrected), zap.Uint64("uncorrected", e.Uncorrected))
	}
	return m.counter.Count(fencing.Boot(), fresh)
}
