package member

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/tests/parts"
)

// browser simulates a user who views the pages without a mouse.
type browser struct {
	t   *testing.T
	ctx context.Context
}

func newBrowser(t *testing.T) *browser {
	t.Helper()
	ctx, cancel := chromedp.NewExecAllocator(t.Context(), append(chromedp.DefaultExecAllocatorOptions[:], chromedp.NoSandbox, chromedp.IgnoreCertErrors, chromedp.WindowSize(1360, 850))...)
	t.Cleanup(cancel)
	ctx, cancel = chromedp.NewContext(ctx)
	t.Cleanup(cancel)
	if err := chromedp.Do(ctx); err != nil { // the browser ends with the context of its first step
		t.Fatalf("start Chromium: %v", err)
	}
	return &browser{t, ctx}
}

func (b *browser) do(what string, steps ...chromedp.Action[chromedp.Void]) {
	b.t.Helper()
	ctx, cancel := context.WithTimeout(b.ctx, limit)
	defer cancel()
	if err := chromedp.Do(ctx, steps...); err != nil {
		b.screenshot("failed")
		b.t.Fatalf("%s: %v", what, err)
	}
}

// waitForText waits until the page contains text. The browser may navigate to another page meanwhile.
func (b *browser) waitForText(text string) {
	b.t.Helper()
	waitForText := fmt.Sprintf("document.readyState !== 'loading' && document.body.innerText.includes(%q)", text)
	for end := time.Now().Add(limit); time.Now().Before(end); time.Sleep(50 * time.Millisecond) {
		if yes, err := chromedp.Run(b.ctx, chromedp.Evaluate[bool](waitForText)); err == nil && yes {
			return
		}
	}
	b.screenshot("failed")
	page, _ := chromedp.Run(b.ctx, chromedp.Evaluate[string]("location.href + ': ' + document.title + '\\n' + document.body.innerText"))
	b.t.Fatalf("the page does not contain %q:\n%s", text, page)
}

// screenshot saves what the browser shows, if POLLUX_SCREENSHOTS is set.
func (b *browser) screenshot(name string) {
	to := os.Getenv("POLLUX_SCREENSHOTS")
	if to == "" {
		return
	}
	p, err := chromedp.Run(b.ctx, chromedp.FullScreenshot(100))
	if err == nil {
		err = os.WriteFile(filepath.Join(to, "cluster-"+name+".png"), p, 0o644)
	}
	if err != nil {
		b.t.Log(err)
	}
}

// press finds the link or button of that name with the tab key, and presses it.
func (b *browser) press(name string) {
	b.t.Helper()
	for range 150 {
		b.do("the tab key", chromedp.KeyEvent(kb.Tab))
		at, err := chromedp.Run(b.ctx, chromedp.Evaluate[string]("(document.activeElement.getAttribute('aria-label') || document.activeElement.innerText || '').trim()"))
		if err != nil {
			b.t.Fatal(err)
		}
		if at == name {
			b.do("press "+name, chromedp.KeyEvent(kb.Enter))
			return
		}
	}
	b.screenshot("failed")
	b.t.Fatalf("the tab key does not lead to %q", name)
}

// An operator sees in the page how a guest becomes protected, moves it, and loses a host: first the one that runs the guest, and with it the member
// that has served the page.
func TestTheConsoleInABrowser(t *testing.T) {
	parts.Need(t, "chromium")
	ctx := t.Context()
	a := newMachine(t, "a")
	if _, err := Init(a.cfg); err != nil {
		t.Fatal(err)
	}
	a.cfg.APIAddress = freeAddress(t)
	a.start()
	withAPI := func(m *machine) { m.cfg.APIAddress = freeAddress(t) }
	b, w := joinAs(t, a, "b", "host", withAPI), joinAs(t, a, "w", "witness", withAPI)
	for _, m := range []*machine{a, b, w} {
		m.eventually("the witness leads three voters, all of this version", func() bool {
			s, err := m.client.Status(ctx)
			return err == nil && s.Leader == "w" && s.Quorum.Voters == 3 && s.Quorum.Healthy && alive(s) == 3 && s.Level >= 2
		})
	}
	u, err := a.client.AddUser(ctx, console.AddUserRequest{Name: "anna", Role: auth.Administrator})
	if err != nil {
		t.Fatal(err)
	}
	b.eventually("it knows anna", func() bool {
		c, err := console.NewUserClient("b@"+b.cfg.APIAddress, u.Token)
		if err != nil {
			t.Fatal(err)
		}
		_, err = c.Status(ctx)
		return err == nil
	})
	if _, err := a.client.Create(ctx, console.CreateRequest{Name: "g", Spec: spec(), Start: true}); err != nil {
		t.Fatal(err)
	}
	a.sees("it is protected", protectedBy("a", "b"))

	p := newBrowser(t)
	login := func(m *machine) {
		t.Helper()
		p.do("open a file of "+m.cfg.Name, chromedp.Navigate("https://"+m.cfg.APIAddress+"/assets/icon.svg"))
		begin := fmt.Sprintf("fetch('/api/v1/session', {method: 'POST', body: JSON.stringify({token: %q, cookie: true})}).then((r) => r.status)", u.Token)
		status, err := chromedp.Run(p.ctx, chromedp.Evaluate[int](begin, chromedp.EvalAwaitPromise))
		if err != nil || status != 200 {
			t.Fatal(status, err)
		}
	}
	p.do("open the overview without a session", chromedp.Navigate("https://"+a.cfg.APIAddress+"/"))
	p.waitForText("Log in to Pollux")
	p.screenshot("login")
	login(a)
	p.do("open the overview", chromedp.Navigate("https://"+a.cfg.APIAddress+"/"))
	p.waitForText("Guest g is protected")
	p.screenshot("overview")

	p.press("g")
	p.waitForText("g is protected")
	p.screenshot("guest")
	p.press("Switch over")
	p.waitForText("Switch over: g?")
	p.press("Switch over")
	p.waitForText("a takes over if b is lost.")
	a.sees("it has moved", protectedBy("b", "a"))

	// The guest has its eyes on b now. Its host and the page's member die at once.
	login(b)
	p.do("open the guest at b", chromedp.Navigate("https://"+b.cfg.APIAddress+"/guests/g"))
	p.waitForText("a takes over if b is lost.")
	p.waitForText("live")
	b.stop()
	killAll(b)
	p.waitForText("b is not responding")
	p.waitForText("g is running unprotected")
	where, err := chromedp.Run(p.ctx, chromedp.Location())
	if err != nil || !strings.HasPrefix(where, "https://"+a.cfg.APIAddress+"/guests/g") {
		t.Errorf("the page is %s: %v", where, err)
	}
	p.screenshot("after-a-loss")
}
