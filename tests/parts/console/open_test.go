package console

import (
	"context"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/pollux-ha/pollux/server/web"
	"github.com/pollux-ha/pollux/tests/parts/chromium"
	"github.com/pollux-ha/pollux/tests/parts/console/invented"
)

// becomes has a site answer as another one does.
func becomes(t *testing.T, site, other *invented.Site, also ...string) {
	t.Helper()
	for _, path := range append([]string{"/status", "/readiness", "/alarms"}, also...) {
		var doc any
		if err := other.Ask(nil, http.MethodGet, path, nil, &doc); err != nil {
			t.Fatal(err)
		}
		site.Set(path, doc)
	}
}

// is waits until something is true of the page.
func is(t *testing.T, ctx context.Context, expression string) {
	t.Helper()
	chromium.Is(t, ctx, time.Minute, expression)
}

// What the user has opened, typed and focused stays as it is while the page around it changes.
func TestAnOpenPageKeepsItsReader(t *testing.T) {
	ctx := tab(t)
	site := invented.Calm().WithPast(time.Now())
	do(t, ctx, "open all guests", chromedp.Navigate(serve(t, site)+"/guests"), chromedp.SendKeys(chromedp.CSS("input[name=name]"), "ehr"))
	is(t, ctx, "document.getElementById('live').textContent === 'live'")
	is(t, ctx, "document.getElementById('tick-pacs').checked = document.getElementById('tick-ehr-web').checked = true") // their rows change places
	becomes(t, site, invented.Night())
	is(t, ctx, "document.title.startsWith('2 of 11 guests that should run are not protected')")
	is(t, ctx, "document.querySelector('input[name=name]').value === 'ehr' && document.activeElement.name === 'name'")
	is(t, ctx, "new FormData(document.getElementById('several')).getAll('guest').sort().join() === 'ehr-web,pacs'")

	site = invented.Calm().WithPast(time.Now())
	do(t, ctx, "open a guest", chromedp.Navigate(serve(t, site)+"/guests/ris"), chromedp.Click(chromedp.CSS("summary")))
	is(t, ctx, "document.querySelector('details').open && document.getElementById('live').textContent === 'live'")
	becomes(t, site, night(), "/guests/ris")
	is(t, ctx, "document.querySelector('h1').textContent !== 'ris is protected'")
	is(t, ctx, "document.querySelector('details').open")
}

// The Enter key creates a guest: it does not add a disk, whose button comes first.
func TestEnterCreates(t *testing.T) {
	ctx := tab(t)
	site := invented.Calm().WithPast(time.Now())
	do(t, ctx, "open the form", chromedp.Navigate(serve(t, site)+"/create"), chromedp.SendKeys(chromedp.CSS("input[name=name]"), "ehr\r"))
	is(t, ctx, "location.pathname === '/guests/ehr'")
	if all := site.Operations(); len(all) != 1 || all[0].Path != "/guests" || all[0].Body["name"] != "ehr" {
		t.Error(all)
	}
}

// Browsers open six connections to a server. More pages than that can be open, and all of them follow.
func TestManyTabs(t *testing.T) {
	ctx := tab(t)
	site := invented.Calm()
	at := serve(t, site)
	tabs := []context.Context{ctx}
	for range 8 {
		other, cancel := chromedp.NewContext(ctx, chromedp.WithNewWindow(true))
		t.Cleanup(cancel)
		tabs = append(tabs, other)
	}
	for _, c := range tabs {
		do(t, c, "open one more", chromedp.Navigate(at+"/"))
	}
	becomes(t, site, invented.Night())
	for _, c := range tabs {
		is(t, c, "document.title.startsWith('2 of 12 guests')")
	}
}

// A hidden tab polls now and then. If it is rejected, it does not claim to be live.
func TestATabThatIsRefused(t *testing.T) {
	ctx := tab(t)
	pages := web.New(invented.Calm(), nil)
	var refuses atomic.Bool
	s := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if refuses.Load() && r.URL.Path == "/live" {
			w.WriteHeader(http.StatusTooManyRequests)
			_, _ = w.Write([]byte(`{"code":"too_many_requests","message":"too many requests"}`))
			return
		}
		pages.ServeHTTP(w, r)
	}))
	t.Cleanup(s.CloseClientConnections)
	t.Cleanup(func() { go s.Close() })
	do(t, ctx, "open the overview", chromedp.Navigate(s.URL+"/"))
	is(t, ctx, "document.getElementById('live').textContent === 'live'")
	refuses.Store(true)
	is(t, ctx, "Object.defineProperty(document, 'hidden', {value: true}), document.dispatchEvent(new Event('visibilitychange'))")
	is(t, ctx, "document.getElementById('live').textContent === 'not live'")
	refuses.Store(false)
	is(t, ctx, "document.getElementById('live').textContent === 'live'")
}

// A user who goes back to a form after submitting it can submit it again: browsers may show the page as it was left.
func TestAFormWorksAfterGoingBack(t *testing.T) {
	ctx := tab(t)
	do(t, ctx, "submit the form", chromedp.Navigate(serve(t, night())+"/guests/ehr-web/do/switchover"), chromedp.Click(chromedp.CSS("form button.first")))
	is(t, ctx, "location.pathname === '/guests/ehr-web'")
	do(t, ctx, "go back", chromedp.NavigateBack())
	is(t, ctx, "location.pathname === '/guests/ehr-web/do/switchover' && !document.querySelector('form button.first').disabled")
}
