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
type aside struct {
	list []*Request
	try  bool // the first request may be retried
	due  bool // a timer will set retry
	why  error
}

// WaitingForSpace returns how many requests are waiting for space in the disk's file, and the cause.
func (q *Queue) Short() (requests int, why error) { return q.workers.short() }

func (w *workers) short() (requests int, why error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	requests = len(w.aside.list)
	for _, r := range w.busy {
		if r.aside && r.generation == w.q.generation.Load() {
			requests++ // it is being retried
		}
	}
	if requests == 0 {
		return 0, nil
	}
	return requests, w.aside.why
}

// deferRequest defers a request that found no space. Part of its change may already be in the file.
func (q *Queue) putAside(r *Request, why error) {
	if n, _ := q.Short(); n == 0 && q.short != nil {
		q.short(why)
	}
	q.p.Lock()
	defer q.p.Unlock()
	q.reportChanges(r)
	current := r.generation == q.generation.Load()
	if current {
		*q.holds(r) -= r.weight()
	}
	r.landed += int64(r.moved)
	r.Data, r.moved, r.zeroed, r.kept = r.Data[r.moved:], 0, r.zeroed[:0], true
	if current {
		q.kept += r.weight()
	}
	q.workers.putAside(r, why, current)
	if !current {
		q.recycle(r)
	}
	q.device.Refill()
}

// deferRequest releases a request's ranges and, unless it is abandoned, adds it to the deferred list.
func (w *workers) putAside(r *Request, why error, keep bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.executing--
	w.remove(r)
	if !keep {
		return
	}
	a := &w.aside
	if r.aside { // it was first in the list, and no earlier request has been deferred since
		a.list = slices.Insert(a.list, 0, r)
	} else {
		a.list = append(a.list, r)
	}
	r.aside, a.why, a.try = true, why, false
	if !a.due {
		a.due = true
		time.AfterFunc(w.q.Times.Retry, w.tryAside)
	}
}

// retryDeferred lets the first deferred request try again.
func (w *workers) tryAside() {
	w.mu.Lock()
	w.aside.due = false
	w.aside.try = len(w.aside.list) > 0
	w.mu.Unlock()
	w.wake()
}

// deferConflicting defers waiting requests that conflict with a deferred one. The caller holds w.mu.
func (w *workers) follow() {
	for len(w.aside.list) > 0 && len(w.waiting) > 0 {
		r := w.waiting[0]
		if w.conflicts(r) || !conflicts(w.aside.list, r) {
			return
		}
		r.aside = true
		w.aside.list = append(w.aside.list, r)
		w.waiting = w.waiting[1:]
	}
}

// canRetryDeferred reports whether the first deferred request may start now. The caller holds w.mu.
func (w *workers) mayTryAside() bool {
	return w.aside.try && len(w.aside.list) > 0 && !w.conflicts(w.aside.list[0])
}

// nextDeferred moves that request to the busy list and returns it. The caller holds w.mu.
func (w *workers) nextAside() *Request {
	a := &w.aside
	r := a.list[0]
	a.list = slices.Delete(a.list, 0, 1)
	w.busy = append(w.busy, r)
	return r
}
