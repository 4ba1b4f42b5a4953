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
	// lookFor is how long an answer serves all that one user has open, unless something changes.
	lookFor = 900 * time.Millisecond
	// pastFor is the same for what has been: members are asked for it, and it grows slowly.
	pastFor = 10 * time.Second
	// For settles after a change members still write down what has happened: an answer lasts no longer than settling then.
	settles, settling = 10 * time.Second, 2 * time.Second
	// askWithin bounds a question that pages share.
	askWithin = 30 * time.Second
	// A page does not stand still for what a silent host may have to say: it is shown without that, or with the answer before, and gets the
	// new one when it is there.
	firstWithin, againWithin = time.Second, 100 * time.Millisecond
	// keepFor is how long an answer that is over may still stand for one that is late.
	keepFor = time.Minute
)

// looks keeps what was asked a moment ago: a user may have many pages open, and each page asks for several things.
type looks struct {
	mu     sync.Mutex
	all    map[lookKey]*answered
	change <-chan struct{} // the last one of which is known
	at     time.Time       // when it was heard of
}

type lookKey struct{ user, role, path string }

type answered struct {
	there  chan struct{} // closed once it is there
	until  time.Time     // zero: it is not there yet
	v      any
	err    error
	before *answered // a good one; nil: there is none, or this one is there
	fault  any       // of a question that has panicked
	haste  bool      // nobody waits for it for long
	passed bool      // something has changed since it was asked
}

func (a *answered) isOver(now time.Time) bool { return !a.until.IsZero() && now.After(a.until) }

func newLooks() *looks { return &looks{all: map[lookKey]*answered{}} }

// forget has everything asked anew, as something has changed. Each change counts once, however many pages hear of it.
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
		case a.until.IsZero() && a.haste: // it was asked before the change, and is better than nothing
			a.passed = true
		case a.until.IsZero():
			delete(l.all, k)
		case a.until.After(now):
			a.until = now
		}
	}
}

// of is the answer to a question, which may be a moment old. Nobody may change it. Who asks while it is awaited waits for it, too. It lasts from
// when it is there: a member that is silent may delay it for longer than that. Where haste says so, nobody waits for long.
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
	// errNoAnswer is what those get who waited for a question that has panicked.
	errNoAnswer = errors.New("the request got no response; reload the page")
	errLate     = errors.New("no response yet")
)

// shared asks for something that other pages of the same user ask for too.
func shared[T any](v *pageRequest, path string) (T, error) {
	return sharedFor[T](v, path, lookFor, false)
}

// hasty is shared for what may lie on a host that is silent.
func hasty[T any](v *pageRequest, path string) (T, error) {
	return sharedFor[T](v, path, lookFor, true)
}

// past asks for what has been.
func past[T any](v *pageRequest, path string) (T, error) { return sharedFor[T](v, path, pastFor, true) }

func sharedFor[T any](v *pageRequest, path string, lasts time.Duration, haste bool) (T, error) {
	a, err := v.web.looks.of(lookKey{v.who.Name, v.who.Role, path}, lasts, haste, func() (any, error) {
		// Others may wait for the same: it goes on when the browser that has asked first gives up.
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

// coverageIn is that of a month, by the calendar of the member that shows the page.
func (v *pageRequest) coverageIn(month time.Time) ([]console.Coverage, error) {
	return past[[]console.Coverage](v, "/coverage?month="+month.Format("2006-01"))
}
