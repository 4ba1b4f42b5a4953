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
	cacheTTL = 900 * time.Millisecond
	// historyTTL is the same for history, which is costly to collect from the members and changes slowly.
	historyTTL = 10 * time.Second
	// For settlePeriod after a change, members are still logging its effects, so responses expire after at most
	// settleTTL.
	settlePeriod, settleTTL = 10 * time.Second, 2 * time.Second
	// fetchTimeout limits a shared request.
	fetchTimeout = 30 * time.Second
	// How long a page waits for optional data, which may be on an unresponsive host: without and with a stale response
	// to fall back on. The new response appears with a later refresh.
	firstWait, refreshWait = time.Second, 100 * time.Millisecond
	// maxStale is how long an expired response may substitute for a late one.
	maxStale = time.Minute
)

// responseCache caches recent API responses, because a user may have many pages open, and each makes several requests.
type responseCache struct {
	mu     sync.Mutex
	all    map[cacheKey]*cacheEntry
	change <-chan struct{} // the last change seen
	at     time.Time       // when it was seen
}

type cacheKey struct{ user, role, path string }

type cacheEntry struct {
	done        chan struct{} // closed once the response has arrived
	expires     time.Time     // zero while in flight
	v           any
	err         error
	stale       *cacheEntry // the last good response, while this one is in flight
	panicked    any         // the value with which the request panicked
	optional    bool        // callers wait for it only briefly
	invalidated bool        // something changed while it was in flight
}

func (a *cacheEntry) expired(now time.Time) bool { return !a.expires.IsZero() && now.After(a.expires) }

func newResponseCache() *responseCache { return &responseCache{all: map[cacheKey]*cacheEntry{}} }

// invalidate expires all entries. Each change counts once, however many pages report it.
func (l *responseCache) invalidate(change <-chan struct{}) {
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
		case a.expires.IsZero() && a.optional: // it predates the change, but is better than nothing
			a.invalidated = true
		case a.expires.IsZero():
			delete(l.all, k)
		case a.expires.After(now):
			a.expires = now
		}
	}
}

// get returns a cached response, which must not be modified, or calls ask. Concurrent callers share one request. The
// TTL counts from the response's arrival, because an unresponsive member may delay it for longer than the TTL. If
// optional is true, get waits only briefly.
func (l *responseCache) get(k cacheKey, ttl time.Duration, optional bool, ask func() (any, error)) (any, error) {
	l.mu.Lock()
	now := time.Now()
	a := l.all[k]
	miss := a == nil || a.expired(now)
	if miss {
		for other, o := range l.all {
			if o.expired(now.Add(-maxStale)) {
				delete(l.all, other)
			}
		}
		before := a
		if before != nil && before.err != nil {
			before = nil
		}
		a = &cacheEntry{done: make(chan struct{}), err: errNoResponse, stale: before, optional: optional}
		l.all[k] = a
		go l.fetch(a, ttl, ask)
	}
	before := a.stale
	l.mu.Unlock()
	var late <-chan time.Time
	if optional {
		wait := firstWait
		if before != nil {
			wait = refreshWait
		}
		t := time.NewTimer(wait)
		defer t.Stop()
		late = t.C
	}
	select {
	case <-a.done:
		if miss && a.panicked != nil {
			panic(a.panicked) // the server logs it
		}
		return a.v, a.err
	case <-late:
		if before != nil {
			return before.v, nil
		}
		return nil, errLate
	}
}

func (l *responseCache) fetch(a *cacheEntry, ttl time.Duration, ask func() (any, error)) {
	defer func() {
		a.panicked = recover()
		l.mu.Lock()
		defer l.mu.Unlock()
		if time.Since(l.at) < settlePeriod {
			ttl = min(ttl, settleTTL)
		}
		if a.stale = nil; a.invalidated {
			ttl = 0
		}
		a.expires = time.Now().Add(ttl)
		close(a.done)
	}()
	a.v, a.err = ask()
}

var (
	// errNoResponse is returned to the other callers that waited for a request that panicked.
	errNoResponse = errors.New("the request got no response; reload the page")
	errLate       = errors.New("no response yet")
)

// cachedGet makes a GET request that is shared among the user's pages.
func cachedGet[T any](v *pageRequest, path string) (T, error) {
	return cachedGetFor[T](v, path, cacheTTL, false)
}

// cachedOptional is cachedGet for data that may be on an unresponsive host.
func cachedOptional[T any](v *pageRequest, path string) (T, error) {
	return cachedGetFor[T](v, path, cacheTTL, true)
}

// cachedHistory is cachedOptional with the longer historyTTL.
func cachedHistory[T any](v *pageRequest, path string) (T, error) {
	return cachedGetFor[T](v, path, historyTTL, true)
}

func cachedGetFor[T any](v *pageRequest, path string, ttl time.Duration, optional bool) (T, error) {
	a, err := v.web.cache.get(cacheKey{v.who.Name, v.who.Role, path}, ttl, optional, func() (any, error) {
		// Others may be waiting for it, so it continues if the first browser disconnects.
		ctx, cancel := context.WithTimeout(context.WithoutCancel(v.Context()), fetchTimeout)
		defer cancel()
		var into T
		err := v.web.api.Ask(v.WithContext(ctx), http.MethodGet, "/api/v1"+path, nil, &into)
		return into, err
	})
	into, _ := a.(T)
	return into, err
}

func (v *pageRequest) status() (status, error)       { return cachedGet[status](v, "/status") }
func (v *pageRequest) readiness() (readiness, error) { return cachedGet[readiness](v, "/readiness") }
func (v *pageRequest) alarms() ([]alarm, error)      { return cachedGet[[]alarm](v, "/alarms") }

// coverage returns this month's coverage, in the serving member's time zone.
func (v *pageRequest) coverage() ([]console.Coverage, error) {
	return cachedHistory[[]console.Coverage](v, "/coverage?month="+time.Now().Format("2006-01"))
}
