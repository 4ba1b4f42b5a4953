package supervisor

import "time"

const (
	retryFirst = 200 * time.Millisecond
	retryMax   = 30 * time.Second
	// failsAgain is how often in a row attempts fail for the same reason until nobody expects that it goes away by itself. That takes more than a second.
	failsAgain = 4
)

// retries spaces out attempts that fail, further and further. Its zero value is for a first attempt.
type retries struct {
	wait time.Duration // after the last failure
	next time.Time
	why  string // the last one has failed
	same int    // how many have in a row, for that reason
}

// failed notes a failure. why is "" where the reason goes away by itself, as when another process is about to let go of a disk.
func (r *retries) failed(now time.Time, why string) {
	r.wait = min(max(2*r.wait, retryFirst), retryMax)
	r.next = now.Add(r.wait)
	if why != r.why {
		r.why, r.same = why, 0
	}
	r.same++
}

// lasting is why attempts fail until somebody does something about it; "": they don't, or may not the next time.
func (r *retries) lasting() string {
	if r.same < failsAgain {
		return ""
	}
	return r.why
}

// hurry makes the next attempt due at once. If that one fails as well the pauses go on from where they were.
func (r *retries) hurry() { r.next = time.Time{} }

func (r *retries) due(now time.Time) bool { return !now.Before(r.next) }
