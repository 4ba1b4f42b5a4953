package lab

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/tests/lab/artifacts"
	"github.com/pollux-ha/pollux/tests/parts/chromium"
)

// uploadedScript paints the screen, waits for a key, and then reads the CD.
const uploadedScript = `ifconfig eth0 10.78.20.5 netmask 255.255.255.0 up
printf '\033[47m\033[30m\033[2J\033[HBooted from the uploaded image. Name: ' >/dev/tty1
echo "L2: asks"
read -r name </dev/tty1
echo "L2: typed $name, read $(dd if=/dev/vdb bs=1 skip=32769 count=5 2>/dev/null);"
while true; do sleep 60; done
`

func uploadedISO(ctx context.Context, t *testing.T) string {
	t.Helper()
	kernel, err := artifacts.Fetch(ctx, artifacts.Ordinary)
	if err != nil {
		t.Fatal(err)
	}
	menu := "insmod efi_gop\nlinux /vmlinuz " + artifacts.GuestCmdline + artifacts.QuickBoot + "\ninitrd /initrd\nboot\n"
	tree, iso := t.TempDir(), filepath.Join(t.TempDir(), "setup.iso")
	image, err := os.ReadFile(kernel.Image)
	if err := errors.Join(err, os.MkdirAll(tree+"/boot/grub", 0o700), os.WriteFile(tree+"/vmlinuz", image, 0o600),
		os.WriteFile(tree+"/boot/grub/grub.cfg", []byte(menu), 0o600), artifacts.WriteGuestInit(kernel, tree+"/initrd", uploadedScript, nil)); err != nil {
		t.Fatal(err)
	}
	writeMedium(t, tree, iso)
	return iso
}

// In Chromium, an administrator uploads an ISO image to b, creates a guest from it on a VLAN of a, and sees it boot. The guest keeps its screen,
// its CD and its VLAN when a loses power.
func TestUploadedISOBoots(t *testing.T) {
	Need(t)
	ctx := stepTimeout(t)
	iso := uploadedISO(ctx, t)
	s := try(ctx, t, Options{Firmware: true, MemoryMiB: 1536, Modules: []string{"8021q"}, Pages: true})
	a, b := s.l.Host("a"), s.l.Host("b")
	_, err := s.c.watcher.AddUser(ctx, console.AddUserRequest{Name: "ada", Role: "administrator", Password: nightLogin})
	s.must("there is an administrator", err)

	o := onlooker{s, ctx, chromium.Open(t, time.Hour, chromedp.WindowSize(1200, 1150), chromedp.ProxyServer(proxy(t, s.c.Witness)))}
	waitForText := func(text string) {
		t.Helper()
		chromium.Is(t, o.tab, stepLimit, fmt.Sprintf("document.readyState === 'complete' && document.body.innerText.includes(%q)", text))
		s.must("the page shows "+text, nil)
	}
	click := func(selector string) {
		t.Helper()
		chromium.Do(t, o.tab, "click "+selector, chromedp.Click(chromedp.CSS(selector)))
	}
	site := "https://" + b.Pages()
	chromium.Do(t, o.tab, "log in", chromedp.Navigate(site+"/images"), chromedp.SendKeys(chromedp.CSS("input[name=name]"), "ada"),
		chromedp.SendKeys(chromedp.CSS("input[name=password]"), nightLogin))
	click(".login button.first")
	waitForText("No images")
	chromium.Do(t, o.tab, "choose the file", chromedp.WaitEnabled("#upload button"), chromedp.SetUploadFiles("#upload input[type=file]", []string{iso}))
	click("#upload button.first")
	waitForText("a, b")
	click("a[aria-label='Create guest: setup.iso']")
	waitForText("New guest")
	for id, value := range map[string]string{"name": "g", "memory": "0.375", "cpus": "1", "disk-0": "16M", "net-0": "lan", "vlan-0": "20", "host": "a", "copy": "b"} {
		chromium.Is(t, o.tab, stepLimit, fmt.Sprintf("(e => (e.value = %[2]q, e.value === %[2]q))(document.getElementById(%[1]q))", id, value))
	}
	chromium.Do(t, o.tab, "submit the form", chromedp.SendKeys(chromedp.CSS("#name"), "\r"))
	waitForText("Open screen")
	click(".ways a[href='/guests/g/console']")
	o.reads("L2: asks", nil)
	painted := grey(0x90, 0xd0, 0.3, 1)
	o.sees("uploaded", painted)

	_, err = b.Exec(ctx, "sh", "-ec", "vconfig add "+bridge+" 20; ifconfig "+bridge+".20 10.78.20.2 netmask 255.255.255.0 up")
	s.must("b joins VLAN 20", err)
	ping := func() (bool, error) {
		_, err := b.Exec(ctx, "ping", "-c", "1", "10.78.20.5")
		return err == nil, err
	}
	s.until(ctx, "the guest answers there", time.Second, ping)
	s.must("it is protected", s.c.WaitProtected(ctx, "g"))
	s.must("a loses power", a.PowerCut())
	waitForText("The guest moved to b.")
	o.sees("uploaded-failover", painted)
	click("canvas")
	o.presses("KeyA Enter")
	o.reads("L2: typed a, read CD001;", nil)
	s.until(ctx, "it still answers in its VLAN", time.Second, ping)
	chromium.Do(t, o.tab, "open the guest's page", chromedp.Navigate(site+"/guests/g"))
	waitForText("10.78.20.5")
}
