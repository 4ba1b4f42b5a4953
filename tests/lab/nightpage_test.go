package lab

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"time"

	cdp "github.com/chromedp/cdproto/browser"
	"github.com/chromedp/chromedp"

	"github.com/pollux-ha/pollux/tests/parts/chromium"
)

// pageLimit is for a page that comes from an emulated machine.
const pageLimit = 2 * time.Minute

// reader is the operator with a browser.
type reader struct {
	*night
	tab           context.Context
	screenshotDir string
	site          string // https://ADDRESS:PORT of the member that the operator views
}

// opens has him open the link of a mail, and log in.
func (n *night) opens(link string) *reader {
	n.Helper()
	r := &reader{night: n, screenshotDir: os.Getenv("POLLUX_SCREENSHOTS")}
	r.site = link[:strings.Index(link[len("https://"):], "/")+len("https://")]
	options := []chromedp.ExecAllocatorOption{chromedp.WindowSize(1360, 850)}
	if n.l != nil {
		options = append(options, chromedp.ProxyServer(proxy(n.T, n.l.Client("client"))))
	}
	r.tab = chromium.Open(n, 30*time.Minute, options...)
	r.does("open the link", chromedp.Navigate(link), chromedp.WaitVisible(chromedp.CSS("input[name=password]")))
	r.sees("login")
	r.does("log in", chromedp.SendKeys(chromedp.CSS("input[name=name]"), "ada"), chromedp.SendKeys(chromedp.CSS("input[name=password]"), nightLogin),
		chromedp.Click(chromedp.CSS(".login button.first")))
	r.is("location.href === '" + link + "'")
	return r
}

func (r *reader) does(what string, actions ...chromedp.Action[chromedp.Void]) {
	r.Helper()
	began := time.Now()
	chromium.Do(r, r.tab, what, actions...)
	r.Logf("%6.1f s  %s (%.1f s)", time.Since(r.began).Seconds(), what, time.Since(began).Seconds())
}

// is waits until something is true of the page.
func (r *reader) is(expression string) {
	r.Helper()
	chromium.Is(r, r.tab, pageLimit, expression)
}

// reads waits until the page contains text.
func (r *reader) reads(text string) {
	r.Helper()
	r.is("document.body && document.body.innerText.includes('" + text + "')")
}

// sees takes a screenshot, and checks that the page can be read and used.
func (r *reader) sees(name string) {
	r.Helper()
	chromium.Screenshot(r, r.tab, r.screenshotDir, "night-"+name, true)
	for _, w := range chromium.Wrong(r, r.tab) {
		r.Errorf("the page %s: %s", name, w)
	}
	r.Logf("THE PAGE %s: %s", name, chromium.Text(r.tab))
}

// goes opens another page of the same member.
func (r *reader) goes(path string) {
	r.Helper()
	r.does("open "+path, chromedp.Navigate(r.site+path), chromedp.WaitVisible(chromedp.CSS("h1")))
}

// takesTheAlarm reads what has happened and what to do, and acknowledges the alarm.
func (r *reader) takesTheAlarm() {
	r.Helper()
	r.reads("What to do")
	r.sees("alarm")
	r.does("take the alarm", chromedp.Click(chromedp.CSS("form[action$='/acknowledge'] button")))
	r.reads("Acknowledged by ada")
	r.sees("taken")
	r.goes("/")
	r.sees("overview")
	r.does("read what to do", chromedp.Click(chromedp.CSS(".alarm a[href^='/manual/']")))
	r.is("location.pathname.startsWith('/manual/') && location.hash !== '' && document.getElementById(location.hash.slice(1)) !== null")
	chromium.Screenshot(r, r.tab, r.screenshotDir, "night-manual", false)
}

// switchesOver has the operator request a switchover, and read the guest's console.
func (r *reader) switchesOver(to string) {
	r.Helper()
	r.goes("/guests/ehr")
	r.does("ask for a switchover", chromedp.Click(chromedp.CSS("a[href='/guests/ehr/do/switchover']")), chromedp.WaitVisible(chromedp.CSS("form.operation")))
	r.sees("switchover")
	r.does("confirm it", chromedp.Click(chromedp.CSS("form.operation button")))
	r.is("document.querySelector('.pair .box a')?.innerText === '" + to + "' && document.querySelector('h1').innerText === 'ehr is protected'")
	r.sees("switched")
	r.until(r.Context(), "the console is there", time.Second, func() (bool, error) { // its host may be too busy to answer at once
		r.goes("/guests/ehr/console")
		return chromedp.Run(r.tab, chromedp.Evaluate[bool]("document.querySelector('h1').innerText === 'Serial console of ehr'"))
	})
	r.sees("console")
}

// downloads has him save the month's report as a file, and returns that.
func (r *reader) downloads() string {
	r.Helper()
	dir := r.TempDir()
	if _, err := chromedp.Call(r.tab, cdp.SetDownloadBehavior, cdp.SetDownloadBehaviorParams{Behavior: cdp.SetDownloadBehaviorBehaviorAllow, DownloadPath: dir}); err != nil {
		r.Fatal(err)
	}
	r.goes("/reports")
	r.sees("report")
	r.does("download the report", chromedp.Click(chromedp.CSS("a[download]")))
	var text []byte
	r.until(r.Context(), "the report is there", 200*time.Millisecond, func() (bool, error) {
		files, _ := filepath.Glob(filepath.Join(dir, "*.csv"))
		if len(files) == 0 {
			return false, nil
		}
		var err error
		text, err = os.ReadFile(files[0])
		return len(text) > 0, err
	})
	return string(text)
}
