// Package console views the pages as users do: with Debian's Chromium.
package console

import (
	"context"
	_ "embed"
	"net/http/httptest"
	"net/url"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/pollux-ha/pollux/server/web"
	"github.com/pollux-ha/pollux/tests/parts"
	"github.com/pollux-ha/pollux/tests/parts/chromium"
	"github.com/pollux-ha/pollux/tests/parts/console/invented"
)

// tab opens a browser, which ends with the test.
func tab(t *testing.T) context.Context {
	t.Helper()
	parts.Need(t, "chromium")
	return chromium.Open(t, 4*time.Minute)
}

// do has the browser do something.
func do(t *testing.T, ctx context.Context, what string, actions ...chromedp.Action[chromedp.Void]) {
	t.Helper()
	chromium.Do(t, ctx, what, actions...)
}

// serve has a browser see the pages of a site.
func serve(t *testing.T, site *invented.Site) string {
	t.Helper()
	s := httptest.NewTLSServer(web.New(site, nil))
	t.Cleanup(s.CloseClientConnections) // of pages that stay open
	t.Cleanup(func() { go s.Close() })
	return s.URL
}

// shown lists all pages, by the name of their screenshots.
var shown = []struct {
	name, path string
	site       func() *invented.Site
}{
	{"overview", "/", invented.Night},
	{"overview-calm", "/", invented.Calm},
	{"overview-1000", "/", func() *invented.Site { return invented.Many(1000) }},
	{"wall", "/wall", invented.Night},
	{"wall-calm", "/wall", invented.Calm},
	{"alarms", "/alarms", invented.Night},
	{"guests", "/guests", inventory},
	{"hosts", "/hosts", inventory},
	{"storage", "/storage", inventory},
	{"networks", "/networks", inventory},
	{"backups", "/backups", inventory},
	{"guest", "/guests/ehr-web", night},
	{"guest-operations-open", "/guests/ehr-web", night},
	{"guest-backup", "/guests/ehr-db/backups", night},
	{"guest-snapshots", "/guests/archive/backups", func() *invented.Site { return night().WithBusyTabs(time.Now()) }},
	{"guest-hardware", "/guests/archive/hardware", func() *invented.Site { return night().WithBusyTabs(time.Now()) }},
	{"support", "/support", night},
	{"guest-history", "/guests/ehr-web/history", night},
	{"operation-backup-plan", "/guests/ehr-db/do/backup-plan", night},
	{"images", "/images", night},
	{"image-import", "/images/pacs.ova/import", night},
	{"operation-cdrom", "/guests/reports/do/cdrom", night},
	{"backup-policies", "/backup-policies", night},
	{"operation-hold", "/holds/_all/do/place", night},
	{"operation-backup-policy", "/backup-policies/gold/do/edit", night},
	{"placement", "/placement", func() *invented.Site { return night().WithPool() }},
	{"seals", "/seals", func() *invented.Site { return night().WithSeals(time.Now()) }},
	{"overview-incident", "/", func() *invented.Site { return night().WithIncident(time.Now(), true) }},
	{"wall-incident", "/wall", func() *invented.Site { return night().WithIncident(time.Now(), true) }},
	{"incidents", "/incidents", func() *invented.Site { return night().WithIncident(time.Now(), false) }},
	{"incident", "/incidents/7c1e40a9b3d2", func() *invented.Site { return night().WithIncident(time.Now(), false) }},
	{"tasks", "/tasks", func() *invented.Site { return night().WithTasks(time.Now()) }},
	{"several", "/several?order=stop&guest=ehr-web&guest=reports", func() *invented.Site { return night().WithTasks(time.Now()) }},
	{"host-window", "/hosts/a", func() *invented.Site { return night().WithTasks(time.Now()) }},
	{"evidence", "/guests/ehr-web/evidence?term=5", func() *invented.Site { return night().WithEvidence("ehr-web", time.Now()) }},
	{"guest-syncing", "/guests/pacs", night},
	{"guest-stopped", "/guests/reports", night},
	{"operation-switchover", "/guests/ehr-web/do/switchover", night},
	{"operation-stop", "/guests/ehr-web/do/stop", night},
	{"operation-start-from", "/guests/reports/do/start-from", night},
	{"console", "/guests/ehr-web/console", night},
	{"screen-away", "/guests/pacs/console", func() *invented.Site { return night().Set("/guests/pacs", invented.WithScreen("pacs")) }},
	{"console-installer", "/guests/pacs/console", func() *invented.Site { return night().WithInstaller("pacs") }},
	{"receivers", "/receivers", night},
	{"encryption", "/encryption", night},
	{"sites", "/sites", night},
	{"receiver-mail", "/receivers/night", night},
	{"receiver-webhook", "/new-receiver/webhook", night},
	{"receiver-collector", "/new-receiver/collector", night},
	{"create", "/create", night},
	{"join", "/join", night},
	{"files", "/guests/reports/files/3f9a1c07b2e4?path=/disk0p2/Users/jane", func() *invented.Site { return night().WithRestorePoints("reports") }},
	{"restore-points", "/guests/reports/restore-points", func() *invented.Site { return night().WithRestorePoints("reports") }},
	{"operation-restore", "/guests/reports/do/restore?point=3f9a1c07b2e4", func() *invented.Site { return night().WithRestorePoints("reports") }},
	{"restore", "/restore", night},
	{"import", "/import", night},
	{"hardware-editor", "/guests/ehr-web/do/hardware?remove=disk-1", night},
	{"operation-revoke", "/hosts/a/do/revoke", night},
	{"account", "/account", night},
	{"codes", "/account/codes", night},
	{"host", "/hosts/a", night},
	{"load", "/load?last=day", night},
	{"load-host", "/hosts/a/load", night},
	{"load-guest", "/guests/ehr-web/load?last=hour", night},
	{"witness", "/hosts/w", night},
	{"events", "/events", night},
	{"review-open", "/events?since_review=1", night},
	{"users", "/users", night},
	{"user", "/users/ben", night},
	{"user-new", "/users/_all/do/new", night},
	{"user-role", "/users/ben/do/role", night},
	{"new-key", "/encryption/new-key", night},
	{"operation-clone", "/guests/ehr-web/do/clone", night},
	{"reports", "/reports?month=2026-12", night},
	{"manual", "/manual/troubleshooting#no-majority", night},
	{"search", "/search?q=ehr", night},
	{"search-manual", "/search?q=replace+a+failed+node", night},
	{"manual-contents", "/manual/README", night},
	{"missing", "/nothing", invented.Night},
}

func inventory() *invented.Site { return night().WithInventory() }

func night() *invented.Site { return invented.Night().WithPast(time.Now()) }

// Every page can be read and used on every screen, in both colour schemes. With POLLUX_SCREENSHOTS=DIRECTORY,
// screenshots are saved.
func TestPages(t *testing.T) {
	ctx := tab(t)
	to := os.Getenv("POLLUX_SCREENSHOTS")
	for _, p := range shown {
		t.Run(p.name, func(t *testing.T) { inspect(t, ctx, p.name, serve(t, p.site())+p.path, to, chromium.Views) })
	}
}

// inspect opens a page in some views, and saves its screenshots in a directory, if one is given.
func inspect(t *testing.T, ctx context.Context, name, at, to string, views []chromium.View) {
	t.Helper()
	do(t, ctx, name, chromedp.Navigate(at), chromedp.WaitVisible(chromedp.CSS("h1")))
	is(t, ctx, "!document.querySelector('[data-screen]') || !!document.querySelector('[data-screen] span, [data-screen].away')") // a console's text arrives slightly later
	if strings.HasSuffix(name, "-open") {
		is(t, ctx, "[...document.querySelectorAll('details')].every((d) => d.open = true)")
	}
	chromium.Inspect(t, ctx, to, name, views)
}

// The rules find what is wrong: each of these pages breaks one.
func TestRulesFind(t *testing.T) {
	ctx := tab(t)
	// How high an input is without a style depends on the fonts of the machine.
	const begin, end = `<!doctype html><html lang="en"><title>x</title><main><h1>x</h1>`, `</main>`
	for page, want := range map[string]string{
		begin + `<input>` + end: "has no name",
		begin + `<a href="/">  </a><label>x <input style="height:2em"></label>` + end:                                   "",
		begin + `<p style="color:#999">grey</p>` + end:                                                                  "has a contrast of 2.8",
		begin + `<p style="color:#fff8">white</p>` + end:                                                                "has a contrast of 1.0",
		begin + `<p id="a">x</p><p id="a">y</p>` + end:                                                                  "the id a is there twice",
		begin + `<div style="width:3000px">x</div>` + end:                                                               "wide on a screen of",
		begin + `<h1>y</h1>` + end:                                                                                      "one first line",
		begin + `<table><tr><td>x</table>` + end:                                                                        "without a head",
		begin + `<button style="height:9px">x</button>` + end:                                                           "too small for a finger",
		begin + `<table><tr><th scope="col">x<tr><td style="overflow-wrap:anywhere;max-width:2em">daemon</table>` + end: "the word daemon is broken",
		begin + `<section aria-label="x" style="width:9em;overflow:hidden"><table style="width:20em"><tr><th scope="col">x</table></section>` + end: "is cut off",
		begin + `<p style="overflow-wrap:anywhere;width:5em">administrator</p>` + end:                                                               "the word administrator is broken",
		begin + `<p style="overflow:hidden;width:5em">administrator</p>` + end:                                                                      "is cut off",
		begin + `<p style="overflow:hidden;width:5em;text-overflow:ellipsis">administrator</p>` + end:                                               "",
		begin + `<table style="width:3em"><tr><th scope="col">x<tr><td><a href="/guests/lab-gateway">lab-gateway</a></table>` + end:                 "the name",
		`<!doctype html><title>x</title><main><h1>x</h1></main>`:                                                                                    "no language",
		begin + `<label>x <input style="height:2em"></label><p>All is well.</p>` + end:                                                              "",
	} {
		do(t, ctx, page, chromedp.Navigate("data:text/html,"+url.PathEscape(page)))
		if found := strings.Join(chromium.Wrong(t, ctx), "; "); !strings.Contains(found, want) || (want == "") != (found == "") {
			t.Errorf("%s: %q, wanted %q", page, found, want)
		}
	}
}
