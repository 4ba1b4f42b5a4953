package login

import (
	"context"
	"crypto/hmac"
	"crypto/sha1"
	"encoding/base32"
	"encoding/binary"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/tests/parts"
)

// person is a user at a browser.
type person struct {
	t   *testing.T
	ctx context.Context
	at  string // the member

	secret string // of one-time codes; "": none are asked for
	last   int64  // step of the last code
}

func sit(t *testing.T, at string) *person {
	t.Helper()
	ctx, cancel := chromedp.NewExecAllocator(t.Context(), append(chromedp.DefaultExecAllocatorOptions[:], chromedp.NoSandbox, chromedp.IgnoreCertErrors, chromedp.WindowSize(1360, 850))...)
	t.Cleanup(cancel)
	ctx, cancel = chromedp.NewContext(ctx)
	t.Cleanup(cancel)
	p := &person{t: t, ctx: ctx, at: at}
	if err := chromedp.Do(ctx); err != nil { // the browser ends with the context of its first step
		t.Fatalf("start Chromium: %v", err)
	}
	return p
}

func (p *person) do(what string, steps ...chromedp.Action[chromedp.Void]) {
	p.t.Helper()
	ctx, cancel := context.WithTimeout(p.ctx, waitTimeout)
	defer cancel()
	if err := chromedp.Do(ctx, steps...); err != nil {
		p.t.Fatalf("%s: %v", what, err)
	}
}

// is waits until something is true of the page, which may become another one meanwhile.
func (p *person) is(expression string) {
	p.t.Helper()
	for end := time.Now().Add(waitTimeout); time.Now().Before(end); time.Sleep(50 * time.Millisecond) {
		if yes, err := chromedp.Run(p.ctx, chromedp.Evaluate[bool]("document.readyState === 'complete' && !!("+expression+")")); err == nil && yes {
			return
		}
	}
	page, _ := chromedp.Run(p.ctx, chromedp.Evaluate[string]("location.href + '\\n' + document.body.innerText"))
	p.t.Fatalf("never: %s\n%s", expression, page)
}

func (p *person) sees(text string) {
	p.t.Helper()
	p.is(fmt.Sprintf("document.body.innerText.includes(%q)", text))
}

// fill fills in a form, whose fields come in pairs with what is typed, and sends it. The page that answers is another one.
func (p *person) fill(form string, fields ...string) {
	p.t.Helper()
	selector := fmt.Sprintf("form[action=%q]", form)
	if form == "" { // one that is shown again after an error
		selector = "main form:not([action])"
	}
	p.is(fmt.Sprintf("document.querySelector(%q) && (window.before = true)", selector))
	for i := 0; i < len(fields); i += 2 {
		field := fmt.Sprintf("%s [name=%s]", selector, fields[i])
		p.is(fmt.Sprintf("document.querySelector(%q).value = '', true", field))
		p.do("fill in "+fields[i], chromedp.SendKeys(chromedp.CSS(field), fields[i+1]))
	}
	p.do("send the form", chromedp.KeyEvent(kb.Enter))
	p.is("!window.before")
}

// code is a one-time code, made as RFC 6238 says. Each is good once, so it may have to be waited for.
func (p *person) code() string {
	p.t.Helper()
	key, err := base32.StdEncoding.DecodeString(strings.ReplaceAll(p.secret, " ", ""))
	if err != nil {
		p.t.Fatal(err)
	}
	p.last = max(p.last+1, time.Now().Unix()/30)
	until(p.t, "a new one-time code", func() bool { return time.Now().Unix()/30+1 >= p.last })
	mac := hmac.New(sha1.New, key)
	_ = binary.Write(mac, binary.BigEndian, p.last)
	sum := mac.Sum(nil)
	return fmt.Sprintf("%06d", binary.BigEndian.Uint32(sum[sum[19]&15:])&0x7fffffff%1_000_000)
}

func (p *person) screenshot(name string) {
	if to := os.Getenv("POLLUX_SCREENSHOTS"); to != "" {
		b, err := chromedp.Run(p.ctx, chromedp.FullScreenshot(100))
		if err == nil {
			err = os.WriteFile(filepath.Join(to, "login-"+name+".png"), b, 0o644)
		}
		if err != nil {
			p.t.Error(err)
		}
	}
}

// A user logs in, manages their own account, and returns to the same page after the session has ended.
func TestLoginInABrowser(t *testing.T) {
	parts.Need(t, "chromium")
	address := parts.Address(t)
	s := openSite(t, address, config.Login{})
	const first, second = "correct horse battery", "staple correct horse"
	if _, err := s.root.AddUser(t.Context(), console.AddUserRequest{Name: "ada", Role: auth.Operator, Password: first}); err != nil {
		t.Fatal(err)
	}
	p := sit(t, s.url)
	const here = "/guests?name=ehr"
	p.do("open a page", chromedp.Navigate(s.url+here))
	p.sees("Log in to Pollux")
	p.fill("/login", "name", "ada", "password", "wrong horse battery")
	p.is("document.querySelector('[role=alert]').innerText.trim() && document.querySelector('[name=name]').value === 'ada'")
	p.screenshot("wrong")
	p.fill("/login", "name", "Ada ", "password", first) // as phones type it
	p.is(fmt.Sprintf("location.pathname + location.search === %q", here))

	// One-time codes, which are not asked for before one was right.
	p.do("open the account", chromedp.Navigate(s.url+"/account"))
	p.sees("You log in with a password only.")
	p.do("switch codes on", chromedp.Click(chromedp.CSS("a[href='/account/codes']")))
	p.is("document.querySelector('svg.code path') && document.getElementById('secret')")
	secret, err := chromedp.Run(p.ctx, chromedp.Evaluate[string]("document.getElementById('secret').innerText"))
	if err != nil {
		t.Fatal(err)
	}
	p.secret = secret
	p.fill("/account/codes/on", "first", "000000", "password", first)
	p.sees("The code does not match this secret")
	p.is(fmt.Sprintf("document.getElementById('secret').innerText === %q", secret)) // the phone has it already
	p.fill("/account/codes/on", "first", p.code(), "password", first)
	p.sees("You log in with a password and a one-time code.")

	// Another browser.
	q := sit(t, s.url)
	q.secret = p.secret
	q.do("open a page", chromedp.Navigate(s.url+here))
	q.fill("/login", "name", "ada", "password", first)
	q.is("document.querySelector('[role=alert]')")
	q.fill("/login", "name", "ada", "password", first, "code", "123")
	q.is("document.querySelector('[role=alert]')")
	q.fill("/login", "name", "ada", "password", first, "code", q.code())
	q.is(fmt.Sprintf("location.pathname + location.search === %q", here))
	q.is("document.getElementById('live').textContent === 'live'")

	// The password changes. That ends the other's session, whose page asks for the new one and goes on.
	p.last = q.last
	p.do("open the account", chromedp.Navigate(s.url+"/account"))
	p.is("document.querySelectorAll('form[action=\"/account/logout\"]').length === 2")
	p.screenshot("account")
	p.fill("/account/password", "password", first, "code", "000000", "new", second, "again", "something else")
	p.sees("the new passwords do not match")
	p.fill("", "password", first, "code", p.code(), "new", second, "again", second)
	p.is("location.pathname === '/account' && document.querySelectorAll('form[action=\"/account/logout\"]').length === 1 && !document.querySelector('[role=alert]:not([hidden])')")
	q.sees("Log in to Pollux")
	q.last = p.last
	q.fill("/login", "name", "ada", "password", second, "code", q.code())
	q.is(fmt.Sprintf("location.pathname + location.search === %q", here))

	// One ends the session of the other, whose page navigates away by itself. Chromium rejects a command that arrives
	// just then, so it gets none.
	p.do("open the account", chromedp.Navigate(s.url+"/account"))
	p.do("end the other session", chromedp.Click(chromedp.CSS("button[aria-label^='Log out the session']")))
	p.is("document.querySelectorAll('form[action=\"/account/logout\"]').length === 1")
	q.sees("Log in to Pollux")

	// A client that guesses passwords has to wait, and is shown for how long. Ada's own browser, behind the same
	// address, is not locked out.
	guesser := s.browser()
	until(t, "a client that guesses has to wait", func() bool {
		_, answer := s.form(guesser, "/login", url.Values{"name": {"ada"}, "password": {"a guess of somebody's"}})
		return regexp.MustCompile(`role="alert".*Too many attempts to log in .*retry in`).MatchString(answer)
	})
	q.fill("/login", "name", "ada", "password", second, "code", q.code())
	q.is(fmt.Sprintf("location.pathname + location.search === %q", here))
	p.do("go on with the session that is there", chromedp.Navigate(s.url+"/account"))
	p.sees("Your account: ada")
}
