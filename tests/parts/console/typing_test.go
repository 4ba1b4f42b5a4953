package console

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/server/web"
	"github.com/pollux-ha/pollux/tests/parts/console/invented"
)

// tty is a site whose guest has a console.
type tty struct {
	*invented.Site
	mu        sync.Mutex
	host      string
	printed   string // by the guest
	typed     string
	unreached *console.Error
}

func (s *tty) Ask(r *http.Request, method, path string, body, into any) error {
	at, err := url.Parse(path)
	if err != nil || !strings.HasSuffix(at.Path, "/console") {
		return s.Site.Ask(r, method, path, body, into)
	}
	if q, types := body.(*console.TypeRequest); types {
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.unreached != nil {
			return s.unreached
		}
		s.typed += q.Text
		return nil
	}
	n := 0
	_, after, _ := strings.Cut(at.Query().Get("after"), "/")
	_, _ = fmt.Sscan(after, &n)
	for end := time.Now().Add(time.Second); ; time.Sleep(10 * time.Millisecond) {
		s.mu.Lock()
		text, host, all := s.printed[min(n, len(s.printed)):], s.host, len(s.printed)
		s.mu.Unlock()
		if text != "" || after == "" || time.Now().After(end) {
			return s.Site.Set("/tty", invented.M{"host": host, "text": text, "next": fmt.Sprint(host, "/", all)}).Ask(r, method, "/api/v1/tty", nil, into)
		}
	}
}

func (s *tty) emit(text string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.printed += text
}

// expectKeys waits until the guest has received some keys.
func (s *tty) expectKeys(t *testing.T, want string) {
	t.Helper()
	got := ""
	for end := time.Now().Add(time.Minute); time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
		s.mu.Lock()
		if got = s.typed; got == want {
			s.typed = ""
			s.mu.Unlock()
			return
		}
		s.mu.Unlock()
	}
	t.Fatalf("the guest received %q, wanted %q", got, want)
}

// A user types on a guest's console, and sees its response.
func TestTyping(t *testing.T) {
	ctx := tab(t)
	site := &tty{Site: night(), host: "a", printed: "<b>Debian</b>\r\nehr-web login: "}
	s := httptest.NewTLSServer(web.New(site, nil))
	t.Cleanup(s.CloseClientConnections)
	t.Cleanup(func() { go s.Close() })
	shows := func(text string) {
		t.Helper()
		is(t, ctx, fmt.Sprintf("document.getElementById('console').innerText.includes(%q)", text))
	}
	press := func(key string, with ...chromedp.KeyOption) {
		t.Helper()
		do(t, ctx, "press a key", chromedp.KeyEvent(key, with...))
	}
	do(t, ctx, "open a console", chromedp.Navigate(s.URL+"/guests/ehr-web/console"))
	shows("<b>Debian</b>\nehr-web login:")
	do(t, ctx, "click into it", chromedp.Click(chromedp.CSS("#console")))
	is(t, ctx, "document.activeElement.nodeName === 'TEXTAREA'")

	press("root")
	press(kb.Enter)
	site.expectKeys(t, "root\r")
	press("c", chromedp.KeyModifiers(2)) // with Ctrl
	press(kb.Tab)
	press(kb.ArrowUp)
	press(kb.Backspace)
	press(kb.Escape)
	press(kb.F10)
	press("é~")
	site.expectKeys(t, "\x03\t\x1b[A\x7f\x1b\x1b[21~é~")
	site.emit("\x1b[?1h\x1b[?2004h\x1b[2J\x1b[H\x1b[1;31mtop\x1b[0m")
	shows("top")
	is(t, ctx, "!document.getElementById('console').innerText.includes('login') && !!document.querySelector('#console .f1.bold')")
	press(kb.ArrowDown)
	site.expectKeys(t, "\x1bOB")
	paste := `(() => { const d = new DataTransfer(); d.setData('text', 'a\nb\x1b[201~c'); document.activeElement.dispatchEvent(new ClipboardEvent('paste', {clipboardData: d, cancelable: true})); return true; })()`
	is(t, ctx, paste)
	site.expectKeys(t, "\x1b[200~a\rb[201~c\x1b[201~")
	site.emit("\x1b[6n") // a question to the terminal
	site.expectKeys(t, "\x1b[1;4R")

	// It moves, and is briefly unreachable.
	site.mu.Lock()
	site.host, site.unreached = "b", console.Errorf(console.CodeUnavailable, "a is not responding")
	site.mu.Unlock()
	press("x")
	is(t, ctx, "document.getElementById('console-state').textContent === 'Your last input may have been lost. a is not responding.'")
	site.mu.Lock()
	site.unreached = nil
	site.mu.Unlock()
	press("y")
	site.expectKeys(t, "y")
	site.emit("\r\non")
	shows("top\non")
	is(t, ctx, "!document.getElementById('console-state').textContent.startsWith('What')")

	press(kb.Tab, chromedp.KeyModifiers(8)) // with Shift: the way out
	is(t, ctx, "document.activeElement.nodeName === 'BUTTON'")
	press(kb.Enter)
	site.expectKeys(t, "\x1bOB")
}

// If a member opens no more consoles, the user sees a message rather than just an empty console. Once it opens one, the
// message disappears.
func TestAConsoleThatDoesNotOpen(t *testing.T) {
	ctx := tab(t)
	var opens atomic.Bool
	pages := web.New(&tty{Site: night(), host: "a", printed: "ehr-web login: "}, nil)
	s := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.URL.Path, "/live/console/") && !opens.Load() {
			http.Error(w, "too many serial consoles are open on this member", http.StatusTooManyRequests)
			return
		}
		pages.ServeHTTP(w, r)
	}))
	t.Cleanup(s.CloseClientConnections)
	t.Cleanup(func() { go s.Close() })
	do(t, ctx, "open a console", chromedp.Navigate(s.URL+"/guests/ehr-web/console"))
	is(t, ctx, "document.getElementById('console-state').textContent.startsWith('The serial console is unavailable')")
	opens.Store(true)
	is(t, ctx, "document.getElementById('console').innerText.includes('login') && !document.getElementById('console-state').textContent")
}
