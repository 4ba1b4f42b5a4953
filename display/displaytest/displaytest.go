// Package displaytest provides a fake machine with a screen, for testing the path between a machine and a viewer.
package displaytest

import (
	"context"
	"image"
	"image/color"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/display"
)

// Machine is a display.Machine that shows a given image and records its events. The zero value has its display off.
type Machine struct {
	mu      sync.Mutex
	frame   display.Frame
	last    map[uint64]uint64
	events  []display.Event
	refusal error
}

// Pattern returns a test image in which misplaced pixels and swapped colours are detectable.
func Pattern(width, height int, seed byte) *image.RGBA {
	p := image.NewRGBA(image.Rect(0, 0, width, height))
	for y := range height {
		for x := range width {
			p.SetRGBA(x, y, color.RGBA{byte(x) + seed, byte(y), byte(x/7+y/5) ^ 0x80, 255})
		}
	}
	return p
}

// Show sets the screen's content.
func (m *Machine) Show(p *image.RGBA) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.frame.Width, m.frame.Height, m.frame.Pixels = p.Rect.Dx(), p.Rect.Dy(), slices.Clone(p.Pix)
	for b := m.frame.Pixels; len(b) > 0; b = b[4:] {
		b[0], b[2], b[3] = b[2], b[0], 0
	}
}

// Refuse makes later events fail with err. Nil accepts them again.
func (m *Machine) Refuse(err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.refusal = err
}

// ReadScreen implements display.Machine.
func (m *Machine) ReadScreen(f *display.Frame) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	pixels := append(f.Pixels[:0], m.frame.Pixels...)
	*f = m.frame
	f.Pixels = pixels
	return nil
}

// InjectEvent implements display.Machine.
func (m *Machine) InjectEvent(viewer, number uint64, e display.Event) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.refusal != nil || number <= m.last[viewer] {
		return m.refusal
	}
	if m.last == nil {
		m.last = map[uint64]uint64{}
	}
	m.last[viewer] = number
	m.frame.CapsLock = m.frame.CapsLock != (e.Key == display.CapsLock)
	m.note(e)
	return nil
}

// ReleaseInput implements display.Machine.
func (m *Machine) ReleaseInput() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.note(display.Event{})
}

// note records an event, unless it only repeats what is held: the number of those depends on timing.
func (m *Machine) note(e display.Event) {
	var last display.Event
	if n := len(m.events); n > 0 {
		last = m.events[n-1]
	}
	if e != (display.Event{Hold: last.Hold, Buttons: last.Buttons}) {
		m.events = append(m.events, e)
	}
}

// Events returns the recorded events.
func (m *Machine) Events() []display.Event {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Clone(m.events)
}

// Expect waits until exactly these events were recorded, and clears them. They must leave nothing held.
func (m *Machine) Expect(t testing.TB, want ...display.Event) {
	t.Helper()
	for end := time.Now().Add(time.Minute); !slices.Equal(m.Events(), want); time.Sleep(5 * time.Millisecond) {
		if got := m.Events(); time.Now().After(end) || len(got) > len(want) {
			t.Fatalf("the guest has got\n%+v, and not\n%+v", got, want)
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.events = nil
}

// Proxy is a display.Source that forwards to another, and can inject failures.
type Proxy struct {
	mu      sync.Mutex
	to      display.Source
	cut     context.Context
	end     context.CancelFunc
	swallow int
}

// SetTarget switches to another source, or with nil to none. Calls in progress fail.
func (w *Proxy) SetTarget(to display.Source) *Proxy {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.end != nil {
		w.end()
	}
	w.to = to
	w.cut, w.end = context.WithCancel(context.Background())
	return w
}

// DropReplies makes the next calls of SendInput fail after the guest has received the input.
func (w *Proxy) DropReplies(answers int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.swallow = answers
}

func (w *Proxy) forward(ctx context.Context, how func(context.Context, display.Source) error) error {
	w.mu.Lock()
	to, cut := w.to, w.cut
	w.mu.Unlock()
	if to == nil {
		return display.ErrUnavailable
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(cut, cancel)()
	return how(ctx, to)
}

// Poll implements display.Source.
func (w *Proxy) Poll(ctx context.Context, after string, wait time.Duration) (p *display.Update, err error) {
	err = w.forward(ctx, func(ctx context.Context, s display.Source) (err error) {
		p, err = s.Poll(ctx, after, wait)
		return err
	})
	return p, err
}

// SendInput implements display.Source.
func (w *Proxy) SendInput(ctx context.Context, in display.Input) error {
	err := w.forward(ctx, func(ctx context.Context, s display.Source) error { return s.SendInput(ctx, in) })
	w.mu.Lock()
	defer w.mu.Unlock()
	if err == nil && w.swallow > 0 {
		w.swallow--
		return display.ErrUnavailable
	}
	return err
}
