package lab

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/vmm/firmware"
)

// countBoots is a boot sector that increments the first byte of the next sector through the BIOS, and prints # and that digit on the serial port.
var countBoots = []byte{
	0x31, 0xc0, 0x8e, 0xd8, 0x8e, 0xc0, 0x8e, 0xd0, 0xbc, 0x00, 0x7c, // ds = es = ss = 0, sp = 0x7c00
	0xbb, 0x00, 0x80, 0xb9, 0x02, 0x00, 0x30, 0xf6, // the buffer at 0x8000; cylinder 0, head 0, sector 2
	0xb8, 0x01, 0x02, 0xcd, 0x13, // read
	0xfe, 0x07, // inc byte [bx]
	0xb8, 0x01, 0x03, 0xcd, 0x13, // write
	0xba, 0xf8, 0x03, 0xb0, '#', 0xee, 0x8a, 0x07, 0x04, '0', 0xee, 0xb0, '\n', 0xee,
	0xfa, 0xf4, 0xeb, 0xfd, // halt
}

// A BIOS guest on an NVMe disk boots after a reset, after a failover in mirror mode, and from a backup. The last two happen on a host that
// has lost SeaBIOS.
func TestBIOSGuestRestarts(t *testing.T) {
	Need(t)
	if _, err := firmware.ReadBIOS("", ""); err != nil {
		t.Skipf("needs lab: %v", err)
	}
	ctx := stepTimeout(t)
	disk, image := filepath.Join(t.TempDir(), "disk"), make([]byte, 8<<20)
	copy(image, countBoots)
	image[510], image[511] = 0x55, 0xaa
	if err := os.WriteFile(disk, image, 0o600); err != nil {
		t.Fatal(err)
	}
	s := try(ctx, t, Options{Firmware: true, Data: map[string]string{"disk0.raw": disk}})
	a, b := s.l.Host("a"), s.l.Host("b")
	on := func(h *Host, script string) {
		t.Helper()
		_, err := h.Exec(ctx, "sh", "-ec", script)
		s.must(script, err)
	}
	boots := func(guest string, h *Host, n int) {
		t.Helper()
		s.until(ctx, fmt.Sprintf("%s has boot %d on %s", guest, n, h.Name), time.Second, func() (bool, error) {
			consoleText, err := s.c.Console(ctx, h, guest)
			return strings.Contains(consoleText, fmt.Sprint("#", n)), err
		})
	}
	on(a, fmt.Sprintf("mkdir -p %s/guests/g; cp /data/disk0.raw %[1]s/guests/g", StateDir))
	s.must("it is created", s.c.Create(ctx, "g", "--firmware", "bios", "--screen=false", "--mode", "mirror", "--memory", "32M", "--disk", "size=8M,bus=nvme"))
	s.must("it starts", s.c.Start(ctx, "g"))
	boots("g", a, 1)
	s.must("it is mirrored", s.c.WaitProtected(ctx, "g"))
	on(a, "pollux guest reset g --yes")
	boots("g", a, 2)

	on(b, "rm "+firmware.DefaultBIOS)
	s.must("the plug of a is pulled", a.PowerCut())
	boots("g", b, 3)
	on(b, "mkdir -p /data/backups; pollux guest backup g --host b --to /data/backups --wait 5m")
	on(b, "pollux guest restore g --from /data/backups --host b --as copy --hosts b --start --wait 5m")
	boots("copy", b, 4)
}
