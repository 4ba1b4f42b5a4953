package member

import (
	"fmt"
	"net/http"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/pollux-ha/pollux/cluster/alarms/alert"
	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/console"
)

// `make bench-console`: the first visit to every page of a cluster with 1,000 guests, until a browser has loaded and
// painted it. The processes of the three guests that run are stand-ins.
func TestBenchConsole(t *testing.T) {
	const guests = 1000
	const cacheTime = time.Second // after which a page does not share the status of the previous one
	if os.Getenv("POLLUX_BENCH_CONSOLE") == "" {
		t.Skip("a measurement: make bench-console")
	}
	_, _, w, ada := consoleTrio(t)
	ctx := t.Context()
	ada.open("/account") // other pages would follow each new guest
	succeeds(t, second(w.client.AddUser(ctx, console.AddUserRequest{Name: "benjamin.mueller", Role: auth.Operator})))
	var mail alert.Receiver
	mail.Name, mail.Kind, mail.To, mail.Server = "night-shift", alert.Email, []string{"night@hospital.example"}, freeAddress(t)
	succeeds(t, second(w.client.AddReceiver(ctx, console.AddReceiverRequest{Receiver: mail})))
	running := []string{picturedGuest, "reports", "lab-gateway"}
	for _, name := range running {
		w.make(name, spec(), protectedBy("a", "b"))
	}
	var creators sync.WaitGroup
	for first := range 4 {
		creators.Go(func() {
			for n := len(running) + first; n < guests && !t.Failed(); n += 4 {
				if _, err := w.client.Create(ctx, console.CreateRequest{Name: fmt.Sprintf("ward-%04d", n), Spec: spec()}); err != nil {
					t.Error(err)
				}
			}
		})
	}
	creators.Wait()

	for _, p := range append(pictured(t), [2]string{"search-ward", "/search?q=ward"}) {
		path := strings.NewReplacer(north, "a", "/hosts/witness", "/hosts/w").Replace(p[1])
		time.Sleep(cacheTime)
		ada.open(path)
		ada.Until("performance.getEntriesByName('first-contentful-paint').length")
		got, err := chromedp.Run(ada.Tab, chromedp.Evaluate[struct{ Status, Served, Shown float64 }](`(n => ({
			status: n.responseStatus, served: n.responseEnd, shown: Math.max(n.loadEventEnd, performance.getEntriesByName('first-contentful-paint')[0].startTime),
		}))(performance.getEntriesByType('navigation')[0])`))
		succeeds(t, err)
		if t.Logf("%s: served after %.0f ms, shown after %.0f ms", path, got.Served, got.Shown); got.Status != http.StatusOK || got.Shown >= 1000 {
			t.Errorf("%s has the status %v, or takes a second", path, got.Status)
		}
	}
}
