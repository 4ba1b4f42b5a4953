package lab

import (
	"context"
	"fmt"
	"image"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/tests/lab/artifacts"
	"github.com/pollux-ha/pollux/tests/parts/chromium"
)

// installerMenu waits for the user, and its first entry is the wrong one. The installer is set up for a German
// keyboard, and prints nothing on the serial port by itself.
var installerMenu = `insmod efi_gop
menuentry "Switch off" { halt }
menuentry "Graphical install" {
	linux /linux ` + strings.Replace(artifacts.GuestCmdline, "console=ttyS0", "", 1) + ` keymap=de netcfg/enable_ipv6=false DEBCONF_DEBUG=5
	initrd /initrd.gz
}
`

// installerReporter has the installer's questions on the serial port, and the names that it has got for the machine.
const installerReporter = `#!/bin/sh
trap "" HUP
: >>/var/log/syslog
tail -f /var/log/syslog | while read -r line; do
	case "$before$line" in *"GET netcfg/get_"*"<-- 0 "*) echo "got: ${line##*<-- 0 };" ;; esac
	case "$line" in *"--> INPUT "*) echo "asks: ${line##* };" ;; esac
	before=$line
done >/dev/ttyS0 2>&1 &
`

// onlooker sits before the page of a guest's screen.
type onlooker struct {
	*trial
	ctx, tab context.Context
}

// reads waits until the guest has written something to its serial port, and does something meanwhile.
func (o onlooker) reads(text string, meanwhile func()) {
	o.Helper()
	o.until(o.ctx, "the guest says "+text, 1500*time.Millisecond, func() (bool, error) {
		serialOutput, err := o.c.watcher.GuestConsole(o.ctx, "g", 8<<10)
		if err == nil && strings.Contains(serialOutput.Text, text) {
			return true, nil
		}
		if meanwhile != nil {
			meanwhile()
		}
		return false, err
	})
}

// sees waits for a stable frame, and saves the page. A text cursor may blink.
func (o onlooker) sees(name string, right func(*image.RGBA) bool) {
	o.Helper()
	var before *image.RGBA
	o.until(o.ctx, "the page shows "+name, 3*time.Second, func() (bool, error) {
		now, changed := chromium.Screen(o, o.tab), 0
		for i := 0; before != nil && i < min(len(now.Pix), len(before.Pix)); i += 4 {
			if now.Pix[i] != before.Pix[i] {
				changed++
			}
		}
		still := before != nil && before.Rect == now.Rect && changed < 100
		before = now
		return still && right(now), nil
	})
	chromium.Screenshot(o, o.tab, os.Getenv("POLLUX_SCREENSHOTS"), "screen-"+name, false)
}

// grey accepts a frame of which a given share is grey, with a brightness in a range.
func grey(from, to byte, least, most float64) func(*image.RGBA) bool {
	return func(p *image.RGBA) bool {
		n := 0
		for b := p.Pix; len(b) > 0; b = b[4:] {
			if min(b[0], b[1], b[2]) >= from && max(b[0], b[1], b[2]) <= to {
				n++
			}
		}
		share := float64(n) / float64(len(p.Pix)/4)
		return share >= least && share <= most
	}
}

func (o onlooker) presses(strokes string) {
	o.Helper()
	chromium.Press(o, o.tab, strings.Fields(strokes)...)
}

// A user installs Debian in a browser: the firmware's menu, the boot loader's, then the graphical installer with the
// mouse and a German keyboard. The guest's host loses power while the user types a name.
func TestInstallerOnTheScreen(t *testing.T) {
	Need(t)
	ctx := stepTimeout(t)
	medium := installerMedium(ctx, t, "gtk", installerMenu, installerReporter)
	// Unconfirmed keystrokes expire after 20 s, so the failover must be quicker.
	s := try(ctx, t, Options{Silence: 5 * time.Second, Firmware: true, MemoryMiB: 2048, Data: map[string]string{"medium.iso": medium}, Pages: true})
	a, b := s.l.Host("a"), s.l.Host("b")
	s.must("the guest is created", s.c.Create(ctx, "g", "--firmware", "uefi", "--screen", "--memory", "1G", "--disk", "size=64M", "--net", "bridge=lan", "--cdrom", "/data/medium.iso", "--cdrom-bus", "sata"))
	_, err := s.c.watcher.AddUser(ctx, console.AddUserRequest{Name: "ada", Role: "operator", Password: nightLogin})
	s.must("there is an operator", err)

	o := onlooker{s, ctx, chromium.Open(t, 45*time.Minute, chromedp.WindowSize(1200, 1150), chromedp.ProxyServer(proxy(t, s.c.Witness)))}
	page := "https://" + s.c.Pages() + "/guests/g/console"
	chromium.Do(t, o.tab, "log in", chromedp.Navigate(page), chromedp.SendKeys(chromedp.CSS("input[name=name]"), "ada"),
		chromedp.SendKeys(chromedp.CSS("input[name=password]"), nightLogin), chromedp.Click(chromedp.CSS(".login button.first")))
	waitForText := func(text string) {
		t.Helper()
		chromium.Is(t, o.tab, pageLimit, fmt.Sprintf("document.getElementById('display-state')?.textContent.includes(%q)", text))
	}
	button := func(name string) {
		t.Helper()
		chromium.Do(t, o.tab, name, chromedp.Click(chromedp.CSS(fmt.Sprintf("button[aria-label='Send %s']", name))))
	}
	waitForText("is not running")
	// Losing a mirror after the start would stall the screen until the firmware no longer waits for Esc.
	s.must("b is off, which leaves the CPUs to the installer", b.PowerCut())
	s.must("it is started", s.c.Start(ctx, "g"))
	o.reads("Boot Maintenance Manager", func() { button("Esc") })
	o.sees("firmware", grey(0x90, 0xd0, 0.3, 1))
	button("Ctrl+Alt+Del")
	o.reads("Graphical install", nil)
	o.presses("ArrowDown")
	o.sees("grub", grey(0x90, 0xd0, 0.005, 0.2))
	o.presses("Enter")

	list, form := grey(0xff, 0xff, 0.3, 1), grey(0xd0, 0xfe, 0.6, 1)
	o.reads("asks: localechooser/languagelist;", nil)
	o.sees("language", list)
	mouse := chromium.TakeMouse(t, o.tab)
	mouse.Move(500, 500)
	mouse.Move(500, 500) // into the corner, and slowly from there to the button: the guest makes more of fast motions
	for range 20 {
		time.Sleep(300 * time.Millisecond)
		mouse.Move(-4, -2)
	}
	o.sees("mouse", list)
	mouse.Click()
	o.reads("asks: localechooser/shortlist;", nil)
	o.sees("country", list)
	o.presses("Enter")
	o.reads("asks: netcfg/get_nameservers;", nil) // the lab has none
	o.sees("name-servers", form)
	o.presses("Enter")
	o.reads("asks: netcfg/get_hostname;", nil)
	o.sees("name", form)

	s.must("b is on", b.PowerOn(ctx))
	s.must("the guest is protected", s.c.WaitProtected(ctx, "g"))
	o.presses("ControlLeft+KeyA KeyP KeyA KeyC KeyS Slash ShiftLeft+ KeyY")
	o.sees("protected", form)
	o.presses("KeyZ KeyA KeyB")
	s.must("the plug of a is pulled", a.PowerCut())
	o.presses("KeyC +ShiftLeft KeyD Digit1 Digit2")
	waitForText("The guest moved to b.")
	o.sees("taken-over", form)
	o.presses("Enter")
	o.reads("got: pacs-ZYABCd12;", nil)
	o.reads("asks: netcfg/get_domain;", nil)
	o.sees("domain", form)
	o.presses("ControlLeft+KeyA AltRight+KeyQ BracketLeft Minus IntlBackslash AltRight+IntlBackslash")
	o.sees("german", form)
	o.presses("Enter")
	o.reads("got: @üß<|;", nil)
	if shot, err := s.c.watcher.Screenshot(ctx, "g"); err != nil || !strings.HasPrefix(string(shot), "\x89PNG") {
		t.Errorf("a screenshot of %d bytes: %v", len(shot), err)
	}
}
