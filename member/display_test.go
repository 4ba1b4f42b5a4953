package member

import (
	"bytes"
	"compress/gzip"
	"context"
	"image"
	"image/png"
	"io"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/display"
	"github.com/pollux-ha/pollux/display/displaytest"
	"github.com/pollux-ha/pollux/server/api"
	"github.com/pollux-ha/pollux/server/supportbundle"
)

// screenOf is what the stand-in for a guest shows on a host.
func screenOf(host string) *image.RGBA { return displaytest.Pattern(80, 60, host[0]) }

// answerScreen has a monitor answer the daemon. f.mu is held.
func (f *fake) answerScreen(m ipc.Message) {
	if f.monitor == nil {
		machine := &displaytest.Machine{}
		machine.Show(screenOf(f.cfg.ProcessID.Host))
		f.monitor = display.NewMonitor(machine, display.Unprotected)
	}
	go m.Command.Screen.Serve(context.Background(), f.monitor, m.File)
}

// usesScreen has a user at the witness use the screen of g while it moves from a to b.
func usesScreen(t *testing.T, a, b, w *machine, move func()) {
	t.Helper()
	ctx := t.Context()
	shot, err := a.client.Screenshot(ctx, "g")
	if err != nil {
		t.Fatal(err)
	}
	if p, err := png.Decode(bytes.NewReader(shot)); err != nil || !reflect.DeepEqual(p, screenOf("a")) {
		t.Errorf("the screenshot shows something else: %v", err)
	}
	var archive bytes.Buffer
	o := supportbundle.Options{Client: w.client, Members: []string{w.cfg.Name}, GuestData: []string{"g"}, AsViewer: api.AsViewer}
	result, err := supportbundle.Write(ctx, &archive, "b", o)
	if err != nil {
		t.Fatal(err)
	}
	zip, err := gzip.NewReader(&archive)
	if err != nil {
		t.Fatal(err)
	}
	if files, err := io.ReadAll(zip); err != nil || !bytes.Contains(files, shot) {
		t.Errorf("a bundle with guest data lacks the screen: %v, %q", err, result.Missing)
	}
	types := func(number uint64, key display.Key) error {
		return w.client.TypeOnScreen(ctx, "g", console.ScreenRequest{Operator: "jane", ScreenInput: display.Input{Viewer: 5, First: number, Events: []display.Event{{Key: key}}}})
	}
	for range 2 { // it counts once
		if err := types(1, display.CapsLock); err != nil {
			t.Fatal(err)
		}
	}
	if err := types(2, 0x60); !isCode(err, console.CodeInvalid) {
		t.Errorf("a key that there is not: %v", err)
	}
	first, err := w.client.Screen(ctx, "g", "", 0)
	if err != nil || first.Host != "a" || !first.CapsLock {
		t.Fatalf("%+v: %v", first, err)
	}
	waited := make(chan error)
	go func() { // the old host never answers this
		for {
			p, err := w.client.Screen(ctx, "g", first.Next, display.MaxWait)
			if err != nil || p.Host == "b" {
				waited <- err
				return
			}
		}
	}()
	move()
	if err := <-waited; err != nil && !isCode(err, console.CodeUnavailable) {
		t.Errorf("a question that was under way: %v", err)
	}
	p, err := w.client.Screen(ctx, "g", first.Next, time.Second)
	if err != nil {
		t.Fatal(err)
	}
	if got, _, err := p.Draw(nil); err != nil || p.Host != "b" || !reflect.DeepEqual(got, screenOf("b")) {
		t.Errorf("after the move %s shows something else: %v", p.Host, err)
	}
	if err := types(2, 0x1e); err != nil {
		t.Error(err)
	}
	for _, m := range []*machine{a, b, w} {
		events, err := m.client.Events(ctx, 1000, "g")
		n := 0
		for _, e := range events {
			if e.Kind == string(audit.Operator) && e.Detail["what"] == "type on the screen" {
				n++
			}
		}
		if n != 1 {
			t.Errorf("the event log of %s has it %d times: %v", m.cfg.Name, n, err)
		}
	}
}

// lacksScreen has a guest that is stopped give up its screen.
func lacksScreen(t *testing.T, m *machine) {
	t.Helper()
	refused := func(why string) {
		t.Helper()
		if _, err := m.client.Screenshot(t.Context(), "g"); !isCode(err, console.CodeRefused) || !strings.Contains(err.Error(), why) {
			t.Errorf("%s: %v", why, err)
		}
	}
	refused("is not running")
	var r console.SetHardwareRequest
	r.Screen = new(bool)
	if _, err := m.client.SetHardware(t.Context(), "g", r); err != nil {
		t.Fatal(err)
	}
	refused("pollux guest set g --screen")
}
