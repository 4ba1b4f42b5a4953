package site

import "time"

// Intent is what the sender's operators want of a guest. The zero value is unknown.
type Intent string

// The values of Intent.
const (
	Running Intent = "running"
	Stopped Intent = "stopped"
	// Returning is a guest that a recovery site has stopped after it began to send it back.
	Returning Intent = "returning"
)

// SetIntent records what the sender has reported.
func (r *Record) SetIntent(i Intent, now time.Time) {
	if i != "" && i != r.Intent {
		r.Intent, r.IntentSince = i, now
	}
}

// IntentAt returns the intent at time t, if it is known. A zero t means now.
func (r *Record) IntentAt(t time.Time) Intent {
	if !t.IsZero() && !r.IntentSince.Before(t) {
		return ""
	}
	return r.Intent
}

// Starts returns, by guest, whether a site failover starts it. Returning guests start only if the sender runs none of
// the others, as in a failback: otherwise they were retired at a recovery site that has since been lost.
func Starts(intents map[string]Intent) map[string]bool {
	failback, starts := true, map[string]bool{}
	for _, i := range intents {
		failback = failback && i != Running
	}
	for guest, i := range intents {
		starts[guest] = i != Stopped && (i != Returning || failback)
	}
	return starts
}
