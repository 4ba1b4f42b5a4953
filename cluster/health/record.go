package health

import "slices"

// Record tracks what the event log holds about a guest's loss of protection: one entry once the reasons have persisted,
// and one when it is protected again. The zero value means that nothing is logged.
type Record struct {
	reasons []string // at the last update, as code and host
	since   int64    // when they were first seen, in seconds
	written []string // as last logged; nil if the log shows the guest as healthy
}

// Update records a guest's health at now, in seconds by any clock. failed is true if Health.Sentence should be logged,
// and recovered if the recovery should be. A condition that persists for less than lasting seconds, such as a replica
// sync or a host restart, is not logged.
func (r *Record) Update(h Health, now, lasting int64) (failed, recovered bool) {
	var reasons []string
	for _, x := range h.Reasons {
		reasons = append(reasons, x.Code+" "+x.Host)
	}
	if CanFailOver(h.State) {
		reasons = nil // these reasons don't prevent a failover
	}
	if !slices.Equal(reasons, r.reasons) {
		r.reasons, r.since = reasons, now
	}
	switch {
	case now-r.since < lasting || slices.Equal(reasons, r.written):
	case len(reasons) > 0:
		r.written = reasons
		return true, false
	case CanFailOver(h.State):
		r.written = nil
		return false, true
	}
	return false, false
}
