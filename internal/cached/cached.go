// Package cached wraps calls such as stat and statfs, which normally return at once but block forever on a hung file
// system. A caller that holds a lock, signs a proposal or responds to another member can't wait for that, so a Value
// returns the previous result instead. At most one call is in flight, because each blocks a thread until the file
// system responds.
package cached

import (
	"sync"
	"time"
)

// maxWait is how long Get waits for a result. Only the first caller waits in vain; later ones see that the call is
// overdue.
const maxWait = 10 * time.Millisecond

// Value caches the last result of a call that may hang.
type Value[T any] struct {
	fetch func() T

	mu       sync.Mutex
	last     T
	known    bool
	begun    uint64        // calls started
	ended    uint64        // the last call that completed
	inFlight chan struct{} // closed when the running call completes; nil if there is none
	overdue  bool          // a caller has timed out on the running call
}

// New returns a Value that find computes. find is never called concurrently.
func New[T any](find func() T) *Value[T] { return &Value[T]{fetch: find} }

// Get returns a fresh result, or the previous one if that takes too long. It returns false if there is no result yet.
func (v *Value[T]) Get() (T, bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	var limit *time.Timer
	for need := v.begun + 1; v.ended < need && !v.overdue; { // a call that started before this Get may be stale
		if v.inFlight == nil {
			v.start()
		}
		if limit == nil {
			limit = time.NewTimer(maxWait)
			defer limit.Stop()
		}
		open := v.inFlight
		v.mu.Unlock()
		finished := true
		select {
		case <-open:
		case <-limit.C:
			finished = false
		}
		v.mu.Lock()
		if !finished {
			v.overdue = v.overdue || v.inFlight == open
			break
		}
	}
	return v.last, v.known
}

// start calls fetch in a new goroutine. The caller holds mu.
func (v *Value[T]) start() {
	v.begun++
	n, open := v.begun, make(chan struct{})
	v.inFlight = open
	go func() {
		found := v.fetch()
		v.mu.Lock()
		v.last, v.known, v.ended, v.inFlight, v.overdue = found, true, n, nil, false
		v.mu.Unlock()
		close(open)
	}()
}
