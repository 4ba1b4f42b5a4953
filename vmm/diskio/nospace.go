package diskio

import (
	"slices"
	"time"
)

// deferredList holds the requests that are waiting until the file can grow, and later ones that conflict with them, in
// submission order. They occupy no worker, and keep their own copy of the data, because the guest may have timed them
// out and reused the memory. Reads, flushes and writes elsewhere continue. To the machine they are in-flight requests,
// which are reissued when the guest is restored.
//
// The first is retried every Times.Retry. Once it succeeds, the others follow immediately.
type deferredList struct {
	list     []*Request
	retry    bool // the first request may be retried
	timerSet bool // a timer will set retry
	why      error
}

// WaitingForSpace returns how many requests are waiting for space in the disk's file, and the cause.
func (q *Queue) WaitingForSpace() (requests int, why error) { return q.workers.waitingForSpace() }

func (w *workers) waitingForSpace() (requests int, why error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	requests = len(w.deferred.list)
	for _, r := range w.busy {
		if r.deferred && r.generation == w.q.generation.Load() {
			requests++ // it is being retried
		}
	}
	if requests == 0 {
		return 0, nil
	}
	return requests, w.deferred.why
}

// deferRequest defers a request that found no space. Part of its change may already be in the file.
func (q *Queue) deferRequest(r *Request, why error) {
	if n, _ := q.WaitingForSpace(); n == 0 && q.onNoSpace != nil {
		q.onNoSpace(why)
	}
	q.p.Lock()
	defer q.p.Unlock()
	q.reportChanges(r)
	current := r.generation == q.generation.Load()
	if current {
		*q.weightCounter(r) -= r.weight()
	}
	r.landed += int64(r.moved)
	r.Data, r.moved, r.zeroed, r.hitNoSpace = r.Data[r.moved:], 0, r.zeroed[:0], true
	if current {
		q.noSpaceBytes += r.weight()
	}
	q.workers.deferRequest(r, why, current)
	if !current {
		q.recycle(r)
	}
	q.device.Refill()
}

// deferRequest releases a request's ranges and, unless it is abandoned, adds it to the deferred list.
func (w *workers) deferRequest(r *Request, why error, keep bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.executing--
	w.remove(r)
	if !keep {
		return
	}
	a := &w.deferred
	if r.deferred { // it was first in the list, and no earlier request has been deferred since
		a.list = slices.Insert(a.list, 0, r)
	} else {
		a.list = append(a.list, r)
	}
	r.deferred, a.why, a.retry = true, why, false
	if !a.timerSet {
		a.timerSet = true
		time.AfterFunc(w.q.Times.Retry, w.retryDeferred)
	}
}

// retryDeferred lets the first deferred request try again.
func (w *workers) retryDeferred() {
	w.mu.Lock()
	w.deferred.timerSet = false
	w.deferred.retry = len(w.deferred.list) > 0
	w.mu.Unlock()
	w.wake()
}

// deferConflicting defers waiting requests that conflict with a deferred one. The caller holds w.mu.
func (w *workers) deferConflicting() {
	for len(w.deferred.list) > 0 && len(w.waiting) > 0 {
		r := w.waiting[0]
		if w.conflicts(r) || !conflicts(w.deferred.list, r) {
			return
		}
		r.deferred = true
		w.deferred.list = append(w.deferred.list, r)
		w.waiting = w.waiting[1:]
	}
}

// canRetryDeferred reports whether the first deferred request may start now. The caller holds w.mu.
func (w *workers) canRetryDeferred() bool {
	return w.deferred.retry && len(w.deferred.list) > 0 && !w.conflicts(w.deferred.list[0])
}

// nextDeferred moves that request to the busy list and returns it. The caller holds w.mu.
func (w *workers) nextDeferred() *Request {
	a := &w.deferred
	r := a.list[0]
	a.list = slices.Delete(a.list, 0, 1)
	w.busy = append(w.busy, r)
	return r
}
