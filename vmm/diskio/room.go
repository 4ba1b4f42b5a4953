package diskio

import (
	"slices"
	"time"
)

// aside are the requests that wait until the file can grow, and those behind them that touch the same bytes, in the order of
// their submission. They take no worker, and keep what they write: the guest may have given them up, and use its memory for
// something else. Reads, flushes and writes elsewhere go on. For the machine they are requests in flight, which whoever goes on
// with the guest issues again.
//
// The first is tried every Times.Retry. Once it succeeds the others follow at once.
type aside struct {
	list []*Request
	try  bool // the first may be tried
	due  bool // try will be set
	why  error
}

// Short says how many requests wait for room in the disk's file, and why.
func (q *Queue) Short() (requests int, why error) { return q.workers.short() }

func (w *workers) short() (requests int, why error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	requests = len(w.aside.list)
	for _, r := range w.busy {
		if r.aside && r.generation == w.q.generation.Load() {
			requests++ // it is being tried
		}
	}
	if requests == 0 {
		return 0, nil
	}
	return requests, w.aside.why
}

// putAside has a request wait that has found no room. A part of what it changes may have landed.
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

// putAside gives a request's ranges back and keeps the request, unless it is abandoned.
func (w *workers) putAside(r *Request, why error, keep bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.executing--
	w.remove(r)
	if !keep {
		return
	}
	a := &w.aside
	if r.aside { // it was the first, and nothing before it has been put aside since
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

// tryAside lets the first request that was put aside try again.
func (w *workers) tryAside() {
	w.mu.Lock()
	w.aside.due = false
	w.aside.try = len(w.aside.list) > 0
	w.mu.Unlock()
	w.wake()
}

// follow puts requests aside that come behind one that is, because they touch the same bytes. w.mu is held.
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

// mayTryAside says whether the turn of the first request that was put aside has come. w.mu is held.
func (w *workers) mayTryAside() bool {
	return w.aside.try && len(w.aside.list) > 0 && !w.conflicts(w.aside.list[0])
}

// nextAside takes it. w.mu is held.
func (w *workers) nextAside() *Request {
	a := &w.aside
	r := a.list[0]
	a.list = slices.Delete(a.list, 0, 1)
	w.busy = append(w.busy, r)
	return r
}
