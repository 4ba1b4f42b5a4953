package chromium

import (
	"bytes"
	"context"
	"encoding/base64"
	"image"
	"image/draw"
	"image/png"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/cdproto/input"
	"github.com/chromedp/chromedp"
)

// Press presses keys by their places, like "KeyA" or "ControlLeft+AltLeft+F2". A "+" at the end leaves them down, and one at the beginning
// releases them.
func Press(t testing.TB, ctx context.Context, strokes ...string) {
	t.Helper()
	send := func(kind input.DispatchKeyEventType, code string) {
		t.Helper()
		if _, err := chromedp.Call(ctx, input.DispatchKeyEvent, input.DispatchKeyEventParams{Type: kind, Code: code}); err != nil {
			t.Fatalf("press %s: %v", code, err)
		}
	}
	for _, s := range strokes {
		codes := strings.Split(strings.Trim(s, "+"), "+")
		for i := 0; i < len(codes) && !strings.HasPrefix(s, "+"); i++ {
			send("rawKeyDown", codes[i])
		}
		for i := len(codes) - 1; i >= 0 && !strings.HasSuffix(s, "+"); i-- {
			send("keyUp", codes[i])
		}
	}
}

// Screen is what the page of a guest's screen shows of it.
func Screen(t testing.TB, ctx context.Context) *image.RGBA {
	t.Helper()
	text, err := chromedp.Run(ctx, chromedp.Evaluate[string]("document.querySelector('#display canvas').toDataURL().split(',')[1]"))
	if err != nil {
		t.Fatal(err)
	}
	b, err := base64.StdEncoding.DecodeString(text)
	if err != nil {
		t.Fatal(err)
	}
	from, err := png.Decode(bytes.NewReader(b))
	if err != nil {
		t.Fatal(err)
	}
	to := image.NewRGBA(from.Bounds())
	draw.Draw(to, to.Rect, from, image.Point{}, draw.Src)
	return to
}

// Mouse is a hand on the page of a guest's screen.
type Mouse struct {
	t    testing.TB
	ctx  context.Context
	x, y float64
}

// TakeMouse clicks into the screen, and waits until the guest has the mouse.
func TakeMouse(t testing.TB, ctx context.Context) *Mouse {
	t.Helper()
	at, err := chromedp.Run(ctx, chromedp.Evaluate[[]float64](`(c => {
		c.scrollIntoView();
		const r = c.getBoundingClientRect();
		return [Math.round(r.x + 100), Math.round(r.y + 100)];
	})(document.querySelector('#display canvas'))`))
	if err != nil {
		t.Fatal(err)
	}
	m := &Mouse{t, ctx, at[0], at[1]}
	m.Move(0, 0)
	m.Click()
	Is(t, ctx, 15*time.Second, "document.pointerLockElement?.nodeName === 'CANVAS'")
	m.Move(0, 0)
	return m
}

func (m *Mouse) send(p input.DispatchMouseEventParams) {
	m.t.Helper()
	p.X, p.Y = m.x, m.y
	if _, err := chromedp.Call(m.ctx, input.DispatchMouseEvent, p); err != nil {
		m.t.Fatal(err)
	}
}

// Move moves it right and down.
func (m *Mouse) Move(dx, dy float64) {
	m.t.Helper()
	m.x, m.y = m.x+dx, m.y+dy
	m.send(input.DispatchMouseEventParams{Type: "mouseMoved"})
}

// Click clicks with the left button.
func (m *Mouse) Click() {
	m.t.Helper()
	m.send(input.DispatchMouseEventParams{Type: "mousePressed", Button: "left", Buttons: 1, ClickCount: 1})
	m.send(input.DispatchMouseEventParams{Type: "mouseReleased", Button: "left", ClickCount: 1})
}

// Scroll turns the wheel down.
func (m *Mouse) Scroll(pixels float64) {
	m.t.Helper()
	m.send(input.DispatchMouseEventParams{Type: "mouseWheel", DeltaX: 1, DeltaY: pixels}) // without DeltaX Chromium refuses it
}
