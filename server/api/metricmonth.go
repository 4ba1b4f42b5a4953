package api

import (
	"context"
	"net/http"
	"sync"
	"time"

	"github.com/pollux-ha/pollux/console"
)

const (
	// coverageMaxAge is how long coverage is cached. Computing it queries all members.
	coverageMaxAge  = 30 * time.Second
	coverageTimeout = 2 * time.Second
)

// month caches the guests' coverage for the current month.
type month struct {
	mu      sync.Mutex
	fetched time.Time
	last    []console.Coverage
}

// of returns the coverage, refreshing it if it is stale. On an error it returns the previous value.
func (m *month) of(ctx context.Context, coverage func(*http.Request) (any, error)) []console.Coverage {
	m.mu.Lock()
	defer m.mu.Unlock()
	if time.Since(m.fetched) < coverageMaxAge {
		return m.last
	}
	ctx, cancel := context.WithTimeout(ctx, coverageTimeout)
	defer cancel()
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, "/api/v1/coverage", nil)
	if err != nil {
		return m.last
	}
	if all, err := coverage(r); err == nil {
		m.last, _ = all.([]console.Coverage)
	}
	m.fetched = time.Now()
	return m.last
}

// month adds the guests' coverage for the current month.
func (e *exposition) month(all []console.Coverage) {
	for _, c := range all {
		e.gauge("pollux_guest_month_unprotected_seconds", float64(c.UnprotectedSeconds), c.Guest)
		e.gauge("pollux_guest_month_down_seconds", float64(c.DownSeconds), c.Guest)
		if c.MaxSeconds > 0 {
			e.gauge("pollux_guest_month_objective_seconds", float64(c.MaxSeconds), c.Guest)
			e.gauge("pollux_guest_month_objective_left_seconds", float64(c.LeftSeconds), c.Guest)
		}
	}
}
