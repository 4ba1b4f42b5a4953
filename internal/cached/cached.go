// Package cached is for questions to the host that are answered at once on any good day, and never where a file system hangs: a stat,
// a statfs. Whoever holds a lock, signs a proposal or answers another member can't wait for that. A Value gives them the last answer
// instead, and at most one question is open: each takes a thread of the process until the file system answers.
package cached

import (
	"sync"
	"time"
)

// moment is how long an answer is waited for. Only the first who asks waits in vain: the others see that one is overdue.
const moment = 10 * time.Millisecond

// Value is what was found out last.
type Value[T any] struct {
	find func() T

	mu    sync.Mutex
	last  T
	known bool
	begun uint64        // how many times it was asked for
	ended uint64        // the last of them that was answered
	open  chan struct{} // closed when the question that is open is answered; nil: none is
	late  bool          // somebody has waited for that answer in vain
}

// New makes a value that find finds out. find is never called twice at once.
func New[T any](find func() T) *Value[T] { return &Value[T]{find: find} }

// Get finds out anew, and returns the last answer where that takes long. False: there was none yet.
func (v *Value[T]) Get() (T, bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	var limit *time.Timer
	for need := v.begun + 1; v.ended < need && !v.late; { // an answer to a question that was asked before this call may be out of date
		if v.open == nil {
			v.ask()
		}
		if limit == nil {
			limit = time.NewTimer(moment)
			defer limit.Stop()
		}
		open := v.open
		v.mu.Unlock()
		answered := true
		select {
		case <-open:
		case <-limit.C:
			answered = false
		}
		v.mu.Lock()
		if !answered {
			v.late = v.late || v.open == open
			break
		}
	}
	return v.last, v.known
}

// ask asks beside; mu is held.
func (v *Value[T]) ask() {
	v.begun++
	n, open := v.begun, make(chan struct{})
	v.open = open
	go func() {
		found := v.find()
		v.mu.Lock()
		v.last, v.known, v.ended, v.open, v.late = found, true, n, nil, false
		v.mu.Unlock()
		close(open)
	}()
}
