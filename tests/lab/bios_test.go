package lab

import (
	"cmp"
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/display"
	"github.com/pollux-ha/pollux/tests/lab/artifacts"
	"github.com/pollux-ha/pollux/tools/emulated/emulator"
	"github.com/pollux-ha/pollux/vmm/firmware"
)

// biosMenu paints the screen through the BIOS, and waits for a key.
var biosMenu = `set color_normal=black/light-gray
clear
echo "Press Enter"
read
linux /vmlinuz ` + artifacts.GuestCmdline + artifacts.QuickBoot + `
initrd /initrd
boot
`

// biosScript scrolls Linux's text console, and paints it.
const biosScript = `dmesg | grep -iE 'Console:|ACPI.*(error|warning)|BAR.*(fail|no space|claim)' | sed 's/^/L2: /'
seq 60 >/dev/tty1
printf '\033[47m\033[30m\033[2J\033[Hname: ' >/dev/tty1
echo "L2: asks with $(nproc) CPUs"
read -r name </dev/tty1
echo "L2: typed $name;"
poweroff -f
`

// SeaBIOS passes over an empty disk and boots a CD. The screen shows what GRUB writes through the BIOS, and what Linux writes to video memory.
func TestBIOSOnTheScreen(t *testing.T) {
	needTools(t)
	_, noBIOS := firmware.ReadBIOS("", "")
	_, noViewer := artifacts.Tool("gvnccapture")
	_, noGRUB := os.Stat(artifacts.GRUBForBIOS)
	if err := errors.Join(noBIOS, noViewer, noGRUB); err != nil {
		t.Skipf("needs lab: %v (Debian packages seabios, gvncviewer, grub-pc-bin)", err)
	}
	ctx := stepTimeout(t)
	s := newTrial(ctx, t, nil)
	kernel, err := artifacts.Fetch(ctx, artifacts.Ordinary)
	s.must("there is a kernel", err)
	pollux, err := Binary(ctx)
	s.must("and Pollux", err)
	relay, err := artifacts.Binary(ctx, "./tests/lab/relay")
	s.must("and a relay", err)
	tree, iso := t.TempDir(), filepath.Join(t.TempDir(), "medium.iso")
	image, err := os.ReadFile(kernel.Image)
	s.must("the files of the CD are written", errors.Join(err, os.MkdirAll(tree+"/boot/grub", 0o700), os.WriteFile(tree+"/vmlinuz", image, 0o600),
		os.WriteFile(tree+"/boot/grub/grub.cfg", []byte(biosMenu), 0o600), artifacts.WriteGuestInit(kernel, tree+"/initrd", biosScript, nil)))
	writeMediumWith(t, artifacts.GRUBForBIOS, tree, iso)
	files := map[string]string{"/bin/pollux": pollux, "/bin/relay": relay, "/medium.iso": iso,
		firmware.DefaultBIOS: firmware.DefaultBIOS, firmware.DefaultVGABIOS: firmware.DefaultVGABIOS}
	s.must("the host is off", LoneForFirmware(ctx, files, t.Logf, func(m *emulator.Machine) error {
		watchBIOS(ctx, s, m)
		return nil
	}))
}

func watchBIOS(ctx context.Context, s *trial, m *emulator.Machine) {
	out, over := &written{}, make(chan error, 1)
	defer func() { s.Logf("the guest has printed %q", end(out.String(), 3000)) }()
	go func() {
		over <- m.Run(ctx, emulator.Command{
			Argv:  []string{"sh", "-c", "truncate -s 8M /disk && exec pollux vm run --firmware bios --vnc /vnc --disk /disk --cdrom /medium.iso --memory 320M --cpus 2 --no-reboot"},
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
	in, hands := io.Pipe()
	defer hands.Close()
	go join(in, io.Discard)
	_, _ = io.WriteString(hands, "RFB 003.008\n\x01\x01")
	press := func(k display.Key) {
		for _, down := range []byte{1, 0} {
			_, _ = hands.Write([]byte{255, 0, 0, down, 0, 0, 0, 0, 0, 0, 0, byte(k)})
		}
	}
	sees := func(name string, width int) {
		s.Helper()
		s.until(ctx, "gtk-vnc shows "+name, time.Second, func() (bool, error) {
			p, err := capture(ctx, filepath.Join(cmp.Or(os.Getenv("POLLUX_SCREENSHOTS"), s.TempDir()), "bios-"+name+".png"), join)
			return err == nil && p.Rect.Dx() == width && grey(0x90, 0xd0, 0.2, 1)(p), err
		})
	}
	sees("grub", 1024)
	press(display.Named("enter"))
	s.until(ctx, "Linux asks", time.Second, func() (bool, error) { return strings.Contains(out.String(), "L2: asks with 2 CPUs"), nil })
	sees("linux", 640)
	press(0x1e)
	press(display.Named("enter"))
	s.must("the guest powers off", <-over)
	if consoleText := out.String(); !strings.Contains(consoleText, "L2: typed a;") || strings.Contains(consoleText, "ACPI") || strings.Contains(consoleText, "BAR") {
		s.Error("the guest has not read the key, or complains")
	}
}
