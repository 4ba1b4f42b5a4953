package health

import "slices"

// Record is what the event log has of why a guest is without protection: one entry when the reasons have lasted, and one when it is protected
// again. The zero value has nothing.
type Record struct {
	reasons []string // of the last look, by code and host
	since   int64    // when they were first seen, in seconds
	written []string // as the event log has them; nil: it says that all is well
}

// Look takes how a guest is at a moment, in seconds by any clock. failed wants Sentence in the event log, mended wants the end of that. What
// does not last for so many seconds is no entry: a replica that is being filled, or a host that restarts.
func (r *Record) Look(h Health, now, lasting int64) (failed, mended bool) {
	var reasons []string
	for _, x := range h.Reasons {
		reasons = append(reasons, x.Code+" "+x.Host)
	}
	if CanFailOver(h.State) {
		reasons = nil // what is told of a protected guest does not keep it from being taken over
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
