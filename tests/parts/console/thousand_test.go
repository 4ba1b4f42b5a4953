package console

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/pollux-ha/pollux/server/web"
	"github.com/pollux-ha/pollux/tests/parts/console/invented"
)

// The overview of a cluster with 1,000 guests is there quickly, and costs next to nothing while it is open and nothing happens.
func TestAThousandGuests(t *testing.T) {
	ctx := tab(t)
	s := httptest.NewServer(web.New(invented.Many(1000), nil))
	defer s.CloseClientConnections()
	const paint = `new Promise((done) => new PerformanceObserver((l) => { for (const e of l.getEntries()) if (e.name === 'first-contentful-paint') done(e.startTime); }).observe({type: 'paint', buffered: true}))`
	best := 0.0
	for range 5 { // the first one also starts the browser
		do(t, ctx, "open the overview", chromedp.Navigate(s.URL+"/"))
		ms, err := chromedp.Run(ctx, chromedp.Evaluate[float64](paint, chromedp.EvalAwaitPromise))
		if err != nil {
			t.Fatal(err)
		}
		if best == 0 || ms < best {
			best = ms
		}
	}
	if t.Logf("first paint after %.0f ms", best); best > 2000 {
		t.Errorf("the first paint takes %.0f ms", best)
	}

	// An open page is up to date, and receives only its member's keepalives.
	const idle = 15 * time.Second
	page, err := http.Get(s.URL + "/")
	if err != nil {
		t.Fatal(err)
	}
	defer page.Body.Close()
	text, err := io.ReadAll(page.Body)
	if err != nil {
		t.Fatal(err)
	}
	_, have, _ := strings.Cut(string(text), `data-digest="`)
	have, _, _ = strings.Cut(have, `"`)
	until, cancel := context.WithTimeout(t.Context(), idle)
	defer cancel()
	q, err := http.NewRequestWithContext(until, http.MethodGet, s.URL+"/live?page=/&have="+have, nil)
	if err != nil {
		t.Fatal(err)
	}
	r, err := http.DefaultClient.Do(q)
	if err != nil {
		t.Fatal(err)
	}
	defer r.Body.Close()
	received, err := io.ReadAll(r.Body)
	if !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("the connection has ended: %v", err)
	}
	t.Logf("the page has %d bytes, and receives %.1f bytes a second", len(text), float64(len(received))/idle.Seconds())
	if len(received) > 100 || !strings.Contains(string(received), "still") {
		t.Errorf("while nothing happens, it receives %q", received)
	}
}
