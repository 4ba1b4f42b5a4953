// Package vnc tests a screen with Debian's VNC viewers.
package vnc

import (
	"context"
	"fmt"
	"image"
	"image/draw"
	"image/png"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/display"
	"github.com/pollux-ha/pollux/display/displaytest"
	"github.com/pollux-ha/pollux/display/vnc"
	"github.com/pollux-ha/pollux/tests/parts"
)

// serve serves a machine on a port of the loopback: these viewers know no Unix sockets.
func serve(t *testing.T) (m *displaytest.Machine, port int) {
	t.Helper()
	l, err := net.Listen("tcp4", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	m = &displaytest.Machine{}
	over := make(chan error)
	s := vnc.Server{Source: display.NewMonitor(m, display.Unprotected), Name: "g", Notify: func(text string) { t.Log(text) }}
	go func() { over <- s.Serve(t.Context(), l) }()
	t.Cleanup(func() {
		if err := <-over; err != nil {
			t.Error(err)
		}
	})
	return m, l.Addr().(*net.TCPAddr).Port
}

func run(t *testing.T, argv ...string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	if out, err := exec.CommandContext(ctx, argv[0], argv[1:]...).CombinedOutput(); err != nil {
		t.Fatalf("%s: %v: %s", argv[0], err, out)
	}
}

// gtk-vnc is the viewer of virt-manager. It receives the frame in ZRLE.
func TestGtkVNCSeesEveryPixel(t *testing.T) {
	parts.Need(t, "gvnccapture")
	m, port := serve(t)
	want, file := displaytest.Pattern(800, 600, 3), filepath.Join(t.TempDir(), "screen.png")
	m.Show(want)
	run(t, "gvnccapture", "--quiet", fmt.Sprint("127.0.0.1:", port-5900), file)
	f, err := os.Open(file)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	saved, err := png.Decode(f)
	if err != nil {
		t.Fatal(err)
	}
	got := image.NewRGBA(saved.Bounds())
	if draw.Draw(got, got.Rect, saved, image.Point{}, draw.Src); !reflect.DeepEqual(got, want) {
		t.Errorf("it received a different frame, of %v", got.Rect)
	}
}

// Net::VNC sends keys by their meaning, and its pointer position. It disconnects with a key and a button down.
func TestPerlTypes(t *testing.T) {
	type event = display.Event
	parts.Need(t, "perl")
	m, port := serve(t)
	m.Show(displaytest.Pattern(320, 200, 0))
	run(t, "perl", "-MNet::VNC", "-e", `my $v = Net::VNC->new({hostname => '127.0.0.1', port => shift}); $v->depth(24); $v->login;
		$v->capture->get_width == 320 or die 'another width';
		$v->send_key_event($_) for ord('a'), ord('A'), 0xff0d;
		$v->send_pointer_event(0, 10, 10); $v->send_pointer_event(4, 15, 7); $v->send_key_event_down(0xffe3)`, fmt.Sprint(port))
	m.Expect(t, event{Key: 0x1e}, event{Hold: display.LeftShift, Key: 0x1e}, event{}, event{Key: 0x1c},
		event{DX: 5, DY: -3}, event{Buttons: display.Right}, event{Hold: display.LeftCtrl, Buttons: display.Right}, event{})
}
