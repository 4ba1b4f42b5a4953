package display_test

import (
	"context"
	"encoding/json"
	"errors"
	"image"
	"reflect"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pollux-ha/pollux/display"
	"github.com/pollux-ha/pollux/display/displaytest"
)

type event = display.Event

// replica stands in for the running guest of a Monitor. The test decides when its epochs are committed.
type replica chan error

func (r replica) running() display.Commit {
	return func(ctx context.Context) error {
		select {
		case err := <-r:
			return err
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// viewer keeps a frame up to date.
type viewer struct {
	frame   *image.RGBA
	last    display.Update
	changed []image.Rectangle
}

func (v *viewer) poll(ctx context.Context, s display.Source, wait time.Duration) error {
	p, err := s.Poll(ctx, v.last.Next, wait)
	if err == nil {
		v.last = *p
		v.frame, v.changed, err = p.Draw(v.frame)
	}
	return err
}

func TestViewersGetWhatHasChanged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &displaytest.Machine{}
		monitor := display.NewMonitor(m, display.Unprotected)
		var quick, slow viewer
		sees := func(v *viewer, want *image.RGBA, changed ...image.Rectangle) {
			t.Helper()
			if err := v.poll(t.Context(), monitor, time.Second); err != nil || !reflect.DeepEqual(v.frame, want) || !slices.Equal(v.changed, changed) {
				t.Fatalf("a different frame, or changes at %v and not %v: %v", v.changed, changed, err)
			}
		}
		if err := quick.poll(t.Context(), monitor, 0); err != nil || !quick.last.Blank || !quick.frame.Opaque() {
			t.Fatalf("a screen that is off: %v", err)
		}
		p := displaytest.Pattern(200, 150, 0)
		m.Show(p)
		sees(&quick, p, p.Rect)
		sees(&slow, p, p.Rect)
		p.Pix[p.PixOffset(199, 149)]++
		m.Show(p)
		corner := image.Rect(192, 128, 200, 150)
		sees(&quick, p, corner)
		p.Pix[p.PixOffset(64, 63)]++
		p.Pix[p.PixOffset(127, 64)]++
		m.Show(p)
		sees(&quick, p, image.Rect(64, 0, 128, 128))
		sees(&slow, p, image.Rect(64, 0, 128, 128), corner)
		began := time.Now()
		if sees(&quick, p); time.Since(began) < time.Second {
			t.Error("without a change it does not wait")
		}
		monitor = display.NewMonitor(m, display.Unprotected) // of the other host
		sees(&quick, p, p.Rect)
	})
}

// crowded is a machine whose screen takes long to read.
type crowded struct {
	displaytest.Machine
	readings int
}

func (c *crowded) ReadScreen(f *display.Frame) error {
	c.readings++
	time.Sleep(50 * time.Millisecond)
	return c.Machine.ReadScreen(f)
}

func TestAViewerLeavesASlowHostToItsGuest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &crowded{}
		monitor := display.NewMonitor(m, display.Unprotected)
		var v viewer
		if err := errors.Join(v.poll(t.Context(), monitor, 0), v.poll(t.Context(), monitor, display.MaxWait)); err != nil || m.readings != 11 {
			t.Errorf("%d readings in %v: %v", m.readings, display.MaxWait, err)
		}
	})
}

func TestNothingIsShownThatAFailoverCouldUndo(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, commits := &displaytest.Machine{}, make(replica, 1)
		monitor := display.NewMonitor(m, commits.running)
		var v viewer
		answer := make(chan error, 1)
		poll := func() {
			go func() { answer <- v.poll(t.Context(), monitor, time.Second) }()
			if time.Sleep(time.Minute); len(answer) > 0 {
				t.Fatal("a frame before its commit")
			}
		}
		first := displaytest.Pattern(64, 64, 1)
		m.Show(first)
		poll()
		m.Show(displaytest.Pattern(64, 64, 2)) // in a later epoch
		if commits <- nil; <-answer != nil || !reflect.DeepEqual(v.frame, first) {
			t.Fatal("it is not the frame that was committed")
		}
		poll()
		if commits <- errors.New("the guest has been taken over"); !errors.Is(<-answer, display.ErrUnavailable) {
			t.Fatal("a frame that was never committed is no reason to ask again")
		}
		poll() // nor does the next viewer get it
		commits <- nil
		<-answer
		if _, err := display.NewMonitor(m, func() display.Commit { return nil }).Poll(t.Context(), "", 0); !errors.Is(err, display.ErrUnavailable) {
			t.Errorf("a replica's screen: %v", err)
		}
	})
}

func TestInputIsConfirmedWithItsCommit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, commits := &displaytest.Machine{}, make(replica)
		monitor := display.NewMonitor(m, commits.running)
		in := display.Input{Viewer: 7, First: 1, Events: []event{{Key: 2}, {Key: 3}}}
		answer := make(chan error, 1)
		for _, verdict := range []error{errors.New("the stream is gone"), nil} { // the second time it has them already, and not for good
			go func() { answer <- monitor.SendInput(t.Context(), in) }()
			if time.Sleep(time.Second); len(answer) > 0 {
				t.Fatal("an answer before the commit")
			}
			if commits <- verdict; errors.Is(<-answer, display.ErrUnavailable) != (verdict != nil) {
				t.Fatalf("another answer than %v", verdict)
			}
		}
		m.Expect(t, in.Events...)
	})
}

func TestASlowGuestGetsAllKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &displaytest.Machine{}
		typist := display.NewInputQueue(display.NewMonitor(m, display.Unprotected))
		m.Refuse(display.ErrBusy)
		if err := typist.Send(t.Context(), []event{{Key: 9}}); !errors.Is(err, display.ErrBusy) {
			t.Errorf("a guest that hangs: %v", err)
		}
		time.AfterFunc(3*time.Second, func() { m.Refuse(nil) })
		many, began := slices.Repeat([]event{{Key: 2}, {Key: 3}}, 100), time.Now()
		if err := typist.Send(t.Context(), many); err != nil || time.Since(began) < 3*time.Second+199*10*time.Millisecond {
			t.Errorf("after %v: %v", time.Since(began), err)
		}
		m.Expect(t, many...)
	})
}

func TestNothingStaysDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &displaytest.Machine{}
		monitor := display.NewMonitor(m, display.Unprotected)
		go monitor.Run(t.Context())
		held := event{Hold: display.LeftAlt, Buttons: display.Left}
		_ = m.InjectEvent(1, 1, held) // on the host that has died, by a viewer who has gone with it
		way := (&displaytest.Proxy{}).SetTarget(monitor)
		m.Expect(t, held, event{})

		typist, gone, over := display.NewInputQueue(way), make(chan struct{}), make(chan struct{})
		go func() { typist.Run(t.Context(), gone, func(err error) { t.Error(err) }); close(over) }()
		_ = typist.Add(held)
		if time.Sleep(time.Minute); !slices.Equal(m.Events(), []event{held}) {
			t.Fatalf("while the viewer holds it: %+v", m.Events())
		}
		way.SetTarget(nil)
		time.Sleep(display.HoldTimeout + 2*time.Second)
		m.Expect(t, held, event{})
		way.SetTarget(monitor)
		time.Sleep(time.Second)
		close(gone)
		if <-over; !slices.Equal(m.Events(), []event{held, {}}) {
			t.Fatalf("the viewer is back, and goes: %+v", m.Events())
		}
	})
}

func TestATypistReportsWhatMayBeLost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, lost := &displaytest.Machine{}, make(chan error, 1)
		monitor := display.NewMonitor(m, display.Unprotected)
		way := (&displaytest.Proxy{}).SetTarget(monitor)
		typist := display.NewInputQueue(way)
		way.DropReplies(3)
		for _, e := range []event{{Key: 2}, {DX: 1}, {DX: 2, DY: 1}, {DX: display.MaxMotion}, {Key: 2}} {
			_ = typist.Add(e)
		}
		go typist.Run(t.Context(), t.Context().Done(), func(err error) { lost <- err })
		time.Sleep(time.Minute)
		m.Expect(t, event{Key: 2}, event{DX: 3, DY: 1}, event{DX: display.MaxMotion}, event{Key: 2})
		way.SetTarget(nil)
		_ = typist.Add(event{Key: 3})
		time.Sleep(time.Second)
		_ = typist.Add(event{Key: display.Named("enter")})
		if err := <-lost; !errors.Is(err, display.ErrUnavailable) {
			t.Error(err)
		}
		way.SetTarget(monitor)
		_ = typist.Add(event{Key: 4})
		m.Expect(t, event{Key: 4})
	})
}

func TestStrokes(t *testing.T) {
	for text, want := range map[string][]event{
		"Ctrl+Alt+Del": {{Hold: display.LeftCtrl | display.LeftAlt, Key: 0xd3}, {}},
		"shift-f10":    {{Hold: display.LeftShift, Key: 0x44}, {}},
		"win":          {{Hold: display.LeftWindows}, {}},
		"z":            {{Key: 0x2c}},
		"/":            {{Key: 0x35}},
		"":             nil, "ctrl-": nil, "a-b": nil, "ü": nil, "@": nil, "A": nil, "f13": nil, "\xff": nil,
	} {
		if got, err := display.ParseStroke(text); !slices.Equal(got, want) || (err == nil) != (want != nil) {
			t.Errorf("%q: %+v, %v", text, got, err)
		}
	}
}

func TestBadInput(t *testing.T) {
	one := func(e event) display.Input { return display.Input{Viewer: 1, First: 1, Events: []event{{Key: 2}, e}} }
	m := &displaytest.Machine{}
	for want, in := range map[string]display.Input{
		"unknown key code": one(event{Key: 0x60}), "is a modifier": one(event{Key: 0x2a}), "buttons 8": one(event{Buttons: 8}),
		"moves the mouse by at most": one(event{DY: -32768}), "its wheel": one(event{Wheel: 8}),
		"set viewer to": {First: 1, Events: make([]event, 1)}, "65 events": {Viewer: 1, First: 1, Events: make([]event, 65)},
	} {
		if err := display.NewMonitor(m, display.Unprotected).SendInput(t.Context(), in); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", want, err)
		}
	}
	m.Expect(t)
}

func FuzzDraw(f *testing.F) {
	m := &displaytest.Machine{}
	m.Show(displaytest.Pattern(3, 2, 0))
	p, err := display.NewMonitor(m, display.Unprotected).Poll(f.Context(), "", 0)
	if err != nil {
		f.Fatal(err)
	}
	for _, p.Parts[0].X = range []int{0, 1, -1, 1<<63 - 1} {
		b, _ := json.Marshal(p)
		f.Add(b)
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		var p display.Update
		_ = json.Unmarshal(b, &p)
		frame, changed, err := p.Draw(nil)
		if err == nil && slices.ContainsFunc(changed, func(r image.Rectangle) bool { return !r.In(frame.Rect) }) {
			t.Fatalf("%v lie outside of %v", changed, frame.Rect)
		}
	})
}
