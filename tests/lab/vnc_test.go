package lab

import (
	"cmp"
	"context"
	"fmt"
	"image"
	"image/draw"
	"image/png"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/display"
	"github.com/pollux-ha/pollux/tests/lab/artifacts"
	"github.com/pollux-ha/pollux/tools/emulated/emulator"
	"github.com/pollux-ha/pollux/vmm/firmware"
)

// screenScript paints the screen, and prints keyboard and mouse input.
const screenScript = `dmesg | grep -iE 'i8042|psmouse|input:|efifb|ACPI.*(error|warning)' | sed 's/^/L2: /'
printf '\033[47m\033[30m\033[2J\033[Hname: ' >/dev/tty1
echo "L2: asks"
read -r name </dev/tty1
until grep -q 'PS/2.*Mouse' /proc/bus/input/devices; do sleep 1; done
exec 3</dev/input/mice
echo "L2: typed $name;"
echo "L2: mouse$(dd bs=3 count=2 <&3 2>/dev/null | od -An -tx1);"
while true; do sleep 60; done
`

// written is what a guest has written so far.
type written struct {
	sync.Mutex
	text strings.Builder
}

func (s *written) Write(p []byte) (int, error) {
	s.Lock()
	defer s.Unlock()
	return s.text.Write(p)
}

func (s *written) String() string {
	s.Lock()
	defer s.Unlock()
	return s.text.String()
}

// Debian's firmware and kernel drive screen, keyboard and mouse, and Debian's gtk-vnc sees what they draw.
func TestStockDriversOnTheScreen(t *testing.T) {
	needTools(t)
	if _, err := firmware.ReadImage("", ""); err != nil {
		t.Skipf("needs lab: %v", err)
	}
	if _, err := artifacts.Tool("gvnccapture"); err != nil {
		t.Skipf("needs lab: %v (Debian package gvncviewer)", err)
	}
	ctx := stepTimeout(t)
	s := newTrial(ctx, t, nil)
	kernel, err := artifacts.Fetch(ctx, artifacts.Ordinary)
	s.must("there is a kernel", err)
	pollux, err := Binary(ctx)
	s.must("and Pollux", err)
	relay, err := artifacts.Binary(ctx, "./tests/lab/relay")
	s.must("and a relay", err)
	files := map[string]string{"/bin/pollux": pollux, "/bin/relay": relay, "/disk": systemDisk(t, kernel, screenScript, "psmouse"),
		firmware.DefaultCode: firmware.DefaultCode, firmware.DefaultVars: firmware.DefaultVars}
	s.must("the host is off", LoneForFirmware(ctx, files, t.Logf, func(m *emulator.Machine) error {
		useScreen(ctx, s, m)
		return nil
	}))
}

func useScreen(ctx context.Context, s *trial, m *emulator.Machine) {
	out, over := &written{}, make(chan error, 1)
	defer func() { s.Logf("the guest has printed %q", end(out.String(), 3000)) }()
	go func() {
		over <- m.Run(ctx, emulator.Command{
			Argv:  []string{"pollux", "vm", "run", "--firmware", "uefi", "--vnc", "/vnc", "--disk", "/disk", "--memory", "320M", "--no-reboot"},
			Stdin: strings.NewReader(""), Stdout: out, Stderr: out,
		})
	}()
	s.until(ctx, "the screen is served", time.Second, func() (bool, error) {
		_, err := m.Exec(ctx, nil, "test", "-S", "/vnc")
		return err == nil, err
	})
	join := func(in io.Reader, out io.Writer) {
		_ = m.Run(ctx, emulator.Command{Argv: []string{"relay", "/vnc"}, Stdin: in, Stdout: out, Stderr: io.Discard})
	}
	// Keys and motions come from a viewer that requests no frames.
	in, hands := io.Pipe()
	defer hands.Close()
	go join(in, io.Discard)
	_, _ = io.WriteString(hands, "RFB 003.008\n\x01\x01")
	press := func(together ...display.Key) {
		for _, down := range []byte{1, 0} {
			for _, k := range together {
				_, _ = hands.Write([]byte{255, 0, 0, down, 0, 0, 0, 0, 0, 0, 0, byte(k)})
			}
		}
	}
	reads := func(text string, meanwhile ...display.Key) {
		s.Helper()
		s.until(ctx, "the guest says "+text, 700*time.Millisecond, func() (bool, error) {
			if strings.Contains(out.String(), text) {
				return true, nil
			}
			press(meanwhile...)
			return false, nil
		})
	}
	sees := func(name string) {
		s.Helper()
		s.until(ctx, "gtk-vnc shows "+name, time.Second, func() (bool, error) {
			p, err := capture(ctx, filepath.Join(cmp.Or(os.Getenv("POLLUX_SCREENSHOTS"), s.TempDir()), "vnc-"+name+".png"), join)
			return err == nil && grey(0x90, 0xd0, 0.3, 1)(p), err
		})
	}
	key := display.Named
	reads("Boot Maintenance Manager", key("esc"))
	sees("firmware")
	for name := range strings.FieldsSeq("down down down down enter") { // to Continue
		press(key(name))
	}
	reads("L2: asks")
	press(key("shift"), 0x19)
	for _, k := range []display.Key{0x1e, 0x1e, key("backspace"), 0x2e, 0x1f, 0x0c, 0x02, key("enter")} {
		press(k)
	}
	reads("L2: typed Pacs-1;")
	_, _ = hands.Write([]byte{5, 0, 0, 50, 0, 50, 5, 0, 0, 57, 0, 45, 5, 4, 0, 57, 0, 45}) // 7 to the right and 5 up, then the right button
	reads("L2: mouse 08 07 05 0a 00 00;")
	sees("linux")
	press(key("ctrl"), key("alt"), key("del"))
	s.must("Ctrl-Alt-Del resets the guest", <-over)
}

// capture has gtk-vnc, which supports only TCP, save a screenshot of the server to which join connects it.
func capture(ctx context.Context, file string, join func(io.Reader, io.Writer)) (*image.RGBA, error) {
	l, err := net.Listen("tcp4", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	defer l.Close()
	go func() {
		if c, err := l.Accept(); err == nil {
			join(c, c)
			c.Close()
		}
	}()
	if out, err := exec.CommandContext(ctx, "gvnccapture", fmt.Sprint("127.0.0.1:", l.Addr().(*net.TCPAddr).Port-5900), file).CombinedOutput(); err != nil {
		return nil, fmt.Errorf("gvnccapture: %w: %s", err, out)
	}
	f, err := os.Open(file)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	saved, err := png.Decode(f)
	if err != nil {
		return nil, err
	}
	p := image.NewRGBA(saved.Bounds())
	draw.Draw(p, p.Rect, saved, image.Point{}, draw.Src)
	return p, nil
}
