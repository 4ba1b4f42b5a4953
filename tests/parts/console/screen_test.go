package console

import (
	"errors"
	"fmt"
	"image"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/display"
	"github.com/pollux-ha/pollux/display/displaytest"
	"github.com/pollux-ha/pollux/server/web"
	"github.com/pollux-ha/pollux/tests/parts/chromium"
	"github.com/pollux-ha/pollux/tests/parts/console/invented"
)

// screened is a site whose guest has a screen.
type screened struct {
	*invented.Site
	way displaytest.Proxy
}

func (s *screened) Ask(r *http.Request, method, path string, body, into any) error {
	at, err := url.Parse(path)
	if err != nil || !strings.HasSuffix(at.Path, "/screen") {
		return s.Site.Ask(r, method, path, body, into)
	}
	if q, gives := body.(*console.ScreenRequest); gives {
		err = s.way.SendInput(r.Context(), q.ScreenInput)
	} else {
		wait, _ := time.ParseDuration(at.Query().Get("wait") + "s")
		var p *display.Update
		if p, err = s.way.Poll(r.Context(), at.Query().Get("after"), wait); err == nil {
			*into.(*display.Update) = *p
		}
	}
	if errors.Is(err, display.ErrUnavailable) {
		return console.Errorf(console.CodeUnavailable, "%v", err)
	}
	return err
}

// A user works with a guest's screen, keyboard and mouse, including during a failover.
func TestScreen(t *testing.T) {
	type event = display.Event
	ctx := tab(t)
	m := &displaytest.Machine{}
	site := &screened{Site: night().Set("/guests/pacs", invented.WithScreen("pacs"))}
	site.way.SetTarget(display.NewMonitor(m, display.Unprotected))
	s := httptest.NewTLSServer(web.New(site, nil))
	t.Cleanup(s.CloseClientConnections)
	t.Cleanup(func() { go s.Close() })
	waitForText := func(text string) {
		t.Helper()
		is(t, ctx, fmt.Sprintf("document.getElementById('display-state').textContent.includes(%q)", text))
	}
	shows := func(p *image.RGBA) {
		t.Helper()
		m.Show(p)
		for end := time.Now().Add(time.Minute); !reflect.DeepEqual(chromium.Screen(t, ctx), p); time.Sleep(50 * time.Millisecond) {
			if time.Now().After(end) {
				t.Fatalf("the page shows a different frame: %s", chromium.Text(ctx))
			}
		}
	}
	click := func(label string) {
		t.Helper()
		do(t, ctx, label, chromedp.Click(chromedp.CSS(fmt.Sprintf("button[aria-label=%q]", label))))
	}
	do(t, ctx, "open the screen", chromedp.Navigate(s.URL+"/guests/pacs/console"))
	waitForText("pacs has not initialized its screen")
	shows(displaytest.Pattern(640, 400, 0))
	p := displaytest.Pattern(800, 600, 0)
	shows(p)
	p.Pix[p.PixOffset(799, 300)]++
	shows(p)
	chromium.Screenshot(t, ctx, os.Getenv("POLLUX_SCREENSHOTS"), "screen", true)
	for _, w := range chromium.Wrong(t, ctx) {
		t.Error(w)
	}

	const ctrlAlt = display.LeftCtrl | display.LeftAlt
	click("Send Ctrl+Alt+Del")
	m.Expect(t, event{Hold: ctrlAlt, Key: display.Named("del")}, event{})
	click("Hold Ctrl for the next key")
	chromium.Press(t, ctx, "KeyW", "KeyW")
	m.Expect(t, event{Hold: display.LeftCtrl, Key: 0x11}, event{}, event{Key: 0x11})
	// Keys go by their places: on a German keyboard these are z, <, @ and the way back in a dialog.
	chromium.Press(t, ctx, "KeyY", "IntlBackslash", "AltRight+KeyQ", "ShiftLeft+Tab", "CapsLock")
	m.Expect(t, event{Key: 0x15}, event{Key: 0x56}, event{Hold: display.RightAlt}, event{Hold: display.RightAlt, Key: 0x10}, event{},
		event{Hold: display.LeftShift}, event{Hold: display.LeftShift, Key: 0x0f}, event{}, event{Key: display.CapsLock})
	waitForText("Caps Lock is on in pacs")

	mouse := chromium.TakeMouse(t, ctx) // which is no click for the guest
	mouse.Move(30, -20)
	mouse.Click()
	mouse.Scroll(200)
	m.Expect(t, event{DX: 30, DY: -20}, event{Buttons: display.Left}, event{}, event{Wheel: 2})

	// The guest has got a key whose answer is lost with its host.
	site.way.DropReplies(2)
	chromium.Press(t, ctx, "KeyA")
	m.Expect(t, event{Key: 0x1e})
	site.way.SetTarget(nil)
	chromium.Press(t, ctx, "KeyB", "KeyC")
	waitForText("Sending your input… The screen is unavailable.")
	is(t, ctx, "document.getElementById('display').classList.contains('away')")
	site.way.SetTarget(display.NewMonitor(m, display.Unprotected))
	m.Expect(t, event{Key: 0x30}, event{Key: 0x2e})
	shows(displaytest.Pattern(800, 600, 9))
	is(t, ctx, "!document.getElementById('display').classList.contains('away')")

	m.Refuse(display.ErrOff)
	chromium.Press(t, ctx, "KeyD")
	waitForText("Your last input may have been lost. The guest has switched its keyboard off.")
	m.Refuse(nil)
	chromium.Press(t, ctx, "ControlLeft+AltLeft+", "Home") // the way out, with keys that the page never sees released
	m.Expect(t, event{Hold: display.LeftCtrl}, event{Hold: ctrlAlt}, event{Hold: display.LeftAlt}, event{})
	is(t, ctx, "document.activeElement.nodeName === 'BUTTON' && !document.pointerLockElement")
}
