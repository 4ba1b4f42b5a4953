package supervisor

import "time"

const (
	minRetryDelay = 200 * time.Millisecond
	maxRetryDelay = 30 * time.Second
	// persistentFailures is the number of consecutive failures with the same reason after which it counts as
	// persistent. They take more than a second.
	persistentFailures = 4
)

// retries implements exponential backoff. The zero value allows an immediate first attempt.
type retries struct {
	wait time.Duration // delay after the last failure
	next time.Time
	why  string // reason for the last failure
	same int    // consecutive failures with that reason
}

// failed records a failure. why is "" if the cause is transient, as when another process is about to release a disk.
func (r *retries) failed(now time.Time, why string) {
	r.wait = min(max(2*r.wait, minRetryDelay), maxRetryDelay)
	r.next = now.Add(r.wait)
	if why != r.why {
		r.why, r.same = why, 0
	}
	r.same++
}

// persistentFailure returns the reason why attempts will keep failing until an operator intervenes, or "".
func (r *retries) persistentFailure() string {
	if r.same < persistentFailures {
		return ""
	}
	return r.why
}

// hurry makes the next attempt due at once. If it fails too, the backoff continues where it was.
func (r *retries) hurry() { r.next = time.Time{} }

func (r *retries) due(now time.Time) bool { return !now.Before(r.next) }
