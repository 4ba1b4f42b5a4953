package console

import (
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/pollux-ha/pollux/tests/parts/console/invented"
)

// A tab is chosen with the keyboard, and survives a live update, a reload and the Back button.
func TestGuestTabStaysSelected(t *testing.T) {
	ctx, site := tab(t), night()
	selected := func(title string) {
		t.Helper()
		is(t, ctx, "!window.leaving && document.querySelector('#tabs [aria-current]')?.textContent === '"+title+"' && document.getElementById('live').textContent === 'live'")
	}
	do(t, ctx, "open the guest", chromedp.Navigate(serve(t, site)+"/guests/ehr-web"))
	selected("Summary")
	do(t, ctx, "choose a tab", chromedp.SendKeys(chromedp.CSS("#tabs [aria-current]"), "\t\t\r"))
	selected("Backups")

	do(t, ctx, "focus the next tab", chromedp.SendKeys(chromedp.CSS("#tabs [aria-current]"), "\t"))
	site.Set("/guests/ehr-web", invented.M{"name": "ehr-web", "state": "protected", "snapshots": []invented.M{{"name": "just-created"}}})
	is(t, ctx, "document.body.textContent.includes('just-created') && document.activeElement.textContent === 'History'")
	selected("Backups")

	is(t, ctx, "window.leaving = !!setTimeout(() => location.reload())")
	selected("Backups")
	is(t, ctx, "!!setTimeout(() => history.back())")
	selected("Summary")
}
