package console

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/pollux-ha/pollux/tests/parts/chromium"
	"github.com/pollux-ha/pollux/tests/parts/console/invented"
)

// No word is broken, nothing is cut off and no page is wider than its screen, also where names are as long as they may be.
func TestLongNames(t *testing.T) {
	ctx := tab(t)
	at := serve(t, night().WithSeals(time.Now()).WithEvidence("ehr-web", time.Now()).WithTasks(time.Now()).WithPool().WithLongNames())
	for name, path := range map[string]string{
		"overview": "/", "wall": "/wall", "guests": "/guests", "guest-open": "/guests/ris", "host": "/hosts/b", "events-open": "/events", "reports": "/reports?month=2026-12",
		"users": "/users", "seals": "/seals", "evidence": "/guests/ehr-web/evidence?term=5", "operation": "/guests/ris/do/stop", "search": "/search?q=radiology",
		"tasks": "/tasks", "placement": "/placement", "load": "/load?last=day", "backup-policies": "/backup-policies", "images": "/images",
	} {
		t.Run(name, func(t *testing.T) {
			inspect(t, ctx, "long-"+name, at+invented.Lengthen(path), os.Getenv("POLLUX_SCREENSHOTS"), chromium.Widths)
			is(t, ctx, "!/not found|request failed/.test(document.title)")
		})
	}
	// What is cut keeps its end, and is whole for who points at it.
	do(t, ctx, "open all guests", chromedp.Navigate(at+"/guests"))
	is(t, ctx, fmt.Sprintf("(n => n.firstChild.scrollWidth > n.firstChild.clientWidth && n.lastChild.data === 'e-01')(document.querySelector('td .name[title=%q]'))", invented.LongNames["pacs"]))
}

// A page has the times of its reader, in its sentences too. One that has another zone names it. And every page leads to the search.
func TestOneTimeZone(t *testing.T) {
	ctx := tab(t)
	reads := func(zone, url string) {
		t.Helper()
		if _, err := chromedp.Call(ctx, emulation.SetTimezoneOverride, emulation.SetTimezoneOverrideParams{TimezoneID: zone}); err != nil {
			t.Fatal(err)
		}
		do(t, ctx, "open "+url, chromedp.Navigate(url))
	}
	at := serve(t, night().WithEvidence("ehr-web", time.Now()).Set("/guests/ris/story", invented.M{"at": invented.Began, "sentences": []string{"On 2026-12-03 02:14:07 UTC it was started."}}))
	reads("Asia/Kolkata", at+"/guests/ris")
	is(t, ctx, `/On .*2026.*7.44.07.* it was started/.test(document.body.innerText) && !document.body.innerText.includes('UTC') && /time zone Asia.(Kolkata|Calcutta)/.test(document.body.innerText)`)
	reads("Asia/Kolkata", at+"/guests/ehr-web/evidence")
	is(t, ctx, `document.body.innerText.includes('in the time zone UTC') && [...document.querySelectorAll('main time')].every((t) => t.innerText.endsWith('UTC'))`)
	reads("UTC", at+"/guests/ehr-web/evidence")
	is(t, ctx, `document.body.innerText.includes('in the time zone UTC')`)

	// The link from an incident selects the same events in any zone, also when the form is sent again.
	reads("Asia/Kolkata", at+"/events?since=2026-12-03T02:13&until=2026-12-03T02:19&tz=UTC")
	is(t, ctx, `(f => f.since.value === '2026-12-03T07:43' && f.until.value === '2026-12-03T07:49' && f.tz.value.startsWith('Asia/'))(document.querySelector('main form'))`)
	for _, p := range shown {
		reads("Asia/Kolkata", serve(t, p.site())+p.path)
		is(t, ctx, `document.body.innerText.includes('in the time zone')`)
		if !strings.HasPrefix(p.name, "manual") && !strings.HasPrefix(p.name, "search") { // the manual has examples
			is(t, ctx, `!!document.querySelector('[data-page-zone]') || !/\d\d:\d\d UTC/.test(document.querySelector('main').textContent)`)
		}
	}
	reads("UTC", at+"/")

	do(t, ctx, "search", chromedp.SendKeys(chromedp.CSS("header input"), "10.77.1.2"+kb.Enter))
	is(t, ctx, `!!document.querySelector('.found a[href="/hosts/b"]') && document.querySelector('header input').value === '10.77.1.2'`)
}
