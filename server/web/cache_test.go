package web

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pollux-ha/pollux/tests/parts/console/invented"
)

// slow is a site that takes its time for an answer, as while a member is silent, and gives up with who asks.
type slow struct {
	*invented.Site
	path  string // of what it takes its time for; "": its status
	takes time.Duration
	mu    sync.Mutex
	asked int
}

func (s *slow) Ask(r *http.Request, method, path string, body, into any) error {
	if path == cmp.Or(s.path, "/api/v1/status") {
		s.mu.Lock()
		s.asked++
		s.mu.Unlock()
		select {
		case <-time.After(s.takes):
		case <-r.Context().Done():
			return r.Context().Err()
		}
	}
	return s.Site.Ask(r, method, path, body, into)
}

// times is how often it was asked, also by who did not wait for the answer.
func (s *slow) times() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.asked
}

// An answer that was long in coming is as good as a quick one: a page asks once for what it shows in several places.
func TestASlowAnswerLasts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		site := &slow{Site: invented.Calm(), takes: 2 * cacheTTL}
		w := New(site, nil)
		if status, _ := get(t, w, "/"); status != http.StatusOK || site.times() != 1 {
			t.Errorf("%d: the status was asked for %d times", status, site.times())
		}
		time.Sleep(cacheTTL + time.Millisecond)
		if get(t, w, "/"); site.times() != 2 {
			t.Errorf("a moment later it was asked for %d times in all", site.times())
		}
	})
}

// A browser that gives up takes nothing from others who wait for the same.
func TestWhoGivesUpLeavesTheOthersTheirAnswer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := New(&slow{Site: invented.Calm(), takes: time.Second}, nil)
		ctx, giveUp := context.WithCancel(t.Context())
		visit := func(ctx context.Context) (status, error) {
			v := &pageRequest{Request: httptest.NewRequestWithContext(ctx, http.MethodGet, "/", nil), web: w}
			return v.status()
		}
		go visit(ctx)
		synctest.Wait()
		go func() {
			time.Sleep(time.Second / 2)
			giveUp()
		}()
		if st, err := visit(t.Context()); err != nil || len(st.Guests) != 12 {
			t.Errorf("%d guests, %v", len(st.Guests), err)
		}
	})
}

// A question that panics leaves an error to those who wait for it.
func TestAPanicIsNoAnswer(t *testing.T) {
	l, k := newResponseCache(), cacheKey{path: "/status"}
	func() {
		defer func() { _ = recover() }()
		_, _ = l.get(k, time.Hour, false, func() (any, error) { panic("on purpose") })
	}()
	if _, err := l.get(k, time.Hour, false, nil); !errors.Is(err, errNoResponse) {
		t.Error(err)
	}
}

// A page does not stand still for what has been, of which a silent host may know more. It keeps what it had of that, and has it anew after a change.
func TestAPageDoesNotWaitForThePast(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		site := &slow{Site: invented.Calm().WithPast(time.Now()), path: "/api/v1/guests/ris/timeline?hours=24", takes: 5 * time.Second}
		w := New(site, nil)
		checkPage := func(within time.Duration, hasPast bool) {
			t.Helper()
			begun := time.Now()
			status, page := get(t, w, "/guests/ris")
			if took := time.Since(begun); status != http.StatusOK || strings.Contains(page, "Last 24 hours") != hasPast || took > within {
				t.Errorf("%d after %v, wanted the last day: %t", status, took, hasPast)
			}
		}
		checkPage(firstWait, false)
		time.Sleep(site.takes)
		checkPage(0, true)
		w.cache.invalidate(make(chan struct{}))
		time.Sleep(time.Millisecond)
		checkPage(refreshWait, true)
		if n := site.times(); n != 2 {
			t.Errorf("it was asked for %d times", n)
		}
		time.Sleep(site.takes)
	})
}

// Members record a change shortly after it happens: a page that was rendered too early shows it soon afterwards.
func TestAPageShowsTheLastChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		site := invented.Calm().WithPast(time.Now())
		w := New(site, nil)
		checkMovedTo := func(host string) {
			t.Helper()
			if _, page := get(t, w, "/guests/ris"); !strings.Contains(page, "It moved to "+host+".") {
				t.Errorf("the page does not show that it moved to %s", host)
			}
		}
		moved := func(host string) {
			site.Set("/guests/ris/story", invented.M{"at": time.Now(), "sentences": []string{"It moved to " + host + "."}})
		}
		moved("a")
		checkMovedTo("a")
		w.cache.invalidate(make(chan struct{}))
		checkMovedTo("a")
		moved("b")
		time.Sleep(settleTTL + time.Millisecond)
		checkMovedTo("b")

		time.Sleep(settlePeriod + historyTTL)
		checkMovedTo("b")
		moved("a")
		post(w, "/guests/ris/do/switchover", nil)
		time.Sleep(time.Millisecond)
		checkMovedTo("a")
	})
}
