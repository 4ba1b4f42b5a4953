package web

import (
	"context"
	"errors"
	"net/http"
	"sync"
	"time"

	"github.com/pollux-ha/pollux/console"
)

const (
	// cacheTTL is how long a response is shared among a user's open pages, unless something changes.
	lookFor = 900 * time.Millisecond
	// historyTTL is the same for history, which is costly to collect from the members and changes slowly.
	pastFor = 10 * time.Second
	// For settlePeriod after a change, members are still logging its effects, so responses expire after at most
	// settleTTL.
	settles, settling = 10 * time.Second, 2 * time.Second
	// fetchTimeout limits a shared request.
	askWithin = 30 * time.Second
	// How long a page waits for optional data, which may be on an unresponsive host: without and with a stale response
	// to fall back on. The new response appears with a later refresh.
	firstWithin, againWithin = time.Second, 100 * time.Millisecond
	// maxStale is how long an expired response may substitute for a late one.
	keepFor = time.Minute
)

// responseCache caches recent API responses, because a user may have many pages open, and each makes several requests.
type looks struct {
	mu     sync.Mutex
	all    map[lookKey]*answered
	change <-chan struct{} // the last change seen
	at     time.Time       // when it was seen
}

type lookKey struct{ user, role, path string }

type answered struct {
	there  chan struct{} // closed once the response has arrived
	until  time.Time     // zero while in flight
	v      any
	err    error
	before *answered // the last good response, while this one is in flight
	fault  any       // the value with which the request panicked
	haste  bool      // callers wait for it only briefly
	passed bool      // something changed while it was in flight
}

func (a *answered) isOver(now time.Time) bool { return !a.until.IsZero() && now.After(a.until) }

func newLooks() *looks { return &looks{all: map[lookKey]*answered{}} }

// invalidate expires all entries. Each change counts once, however many pages report it.
func (l *looks) forget(change <-chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if change == l.change {
		return
	}
	l.change = change
	now := time.Now()
	l.at = now
	for k, a := range l.all {
		switch {
		case a.until.IsZero() && a.haste: // it predates the change, but is better than nothing
			a.passed = true
		case a.until.IsZero():
			delete(l.all, k)
		case a.until.After(now):
			a.until = now
		}
	}
}

// get returns a cached response, which must not be modified, or calls ask. Concurrent callers share one request. The
// TTL counts from the response's arrival, because an unresponsive member may delay it for longer than the TTL. If
// optional is true, get waits only briefly.
func (l *looks) of(k lookKey, lasts time.Duration, haste bool, ask func() (any, error)) (any, error) {
	l.mu.Lock()
	now := time.Now()
	a := l.all[k]
	asks := a == nil || a.isOver(now)
	if asks {
		for other, o := range l.all {
			if o.isOver(now.Add(-keepFor)) {
				delete(l.all, other)
			}
		}
		before := a
		if before != nil && before.err != nil {
			before = nil
		}
		a = &answered{there: make(chan struct{}), err: errNoAnswer, before: before, haste: haste}
		l.all[k] = a
		go l.ask(a, lasts, ask)
	}
	before := a.before
	l.mu.Unlock()
	var late <-chan time.Time
	if haste {
		patience := firstWithin
		if before != nil {
			patience = againWithin
		}
		t := time.NewTimer(patience)
		defer t.Stop()
		late = t.C
	}
	select {
	case <-a.there:
		if asks && a.fault != nil {
			panic(a.fault) // the server logs it
		}
		return a.v, a.err
	case <-late:
		if before != nil {
			return before.v, nil
		}
		return nil, errLate
	}
}

func (l *looks) ask(a *answered, lasts time.Duration, ask func() (any, error)) {
	defer func() {
		a.fault = recover()
		l.mu.Lock()
		defer l.mu.Unlock()
		if time.Since(l.at) < settles {
			lasts = min(lasts, settling)
		}
		if a.before = nil; a.passed {
			lasts = 0
		}
		a.until = time.Now().Add(lasts)
		close(a.there)
	}()
	a.v, a.err = ask()
}

var (
	// errNoResponse is returned to the other callers that waited for a request that panicked.
	errNoAnswer = errors.New("the request got no response; reload the page")
	errLate     = errors.New("no response yet")
)

// cachedGet makes a GET request that is shared among the user's pages.
func shared[T any](v *pageRequest, path string) (T, error) {
	return sharedFor[T](v, path, lookFor, false)
}

// cachedOptional is cachedGet for data that may be on an unresponsive host.
func hasty[T any](v *pageRequest, path string) (T, error) {
	return sharedFor[T](v, path, lookFor, true)
}

// cachedHistory is cachedOptional with the longer historyTTL.
func past[T any](v *pageRequest, path string) (T, error) { return sharedFor[T](v, path, pastFor, true) }

func sharedFor[T any](v *pageRequest, path string, lasts time.Duration, haste bool) (T, error) {
	a, err := v.web.looks.of(lookKey{v.who.Name, v.who.Role, path}, lasts, haste, func() (any, error) {
		// Others may be waiting for it, so it continues if the first browser disconnects.
		ctx, cancel := context.WithTimeout(context.WithoutCancel(v.Context()), askWithin)
		defer cancel()
		var into T
		err := v.web.api.Ask(v.WithContext(ctx), http.MethodGet, "/api/v1"+path, nil, &into)
		return into, err
	})
	into, _ := a.(T)
	return into, err
}

func (v *pageRequest) status() (status, error)               { return shared[status](v, "/status") }
func (v *pageRequest) readiness() (readiness, error)         { return shared[readiness](v, "/readiness") }
func (v *pageRequest) alarms() ([]alarm, error)              { return shared[[]alarm](v, "/alarms") }
func (v *pageRequest) coverage() ([]console.Coverage, error) { return v.coverageIn(time.Now()) }

// coverageIn returns the coverage of a month, in the serving member's time zone.
func (v *pageRequest) coverageIn(month time.Time) ([]console.Coverage, error) {
	return past[[]console.Coverage](v, "/coverage?month="+month.Format("2006-01"))
}
