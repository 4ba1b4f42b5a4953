package lab

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// driveReader repeatedly prints how many sectors the guest's drive has, and the content of its last blocks.
const driveReader = `export PATH=/bin:/sbin
while true; do
	echo "drive: $(cat /sys/block/vda/size) $(dd if=/dev/vda bs=2048 skip=20 count=1 2>/dev/null | head -c 5);"
	sleep 1
done
`

// A medium is in the guest's drive on whichever host it runs, and changes while it runs.
func TestMediumOutlivesAHost(t *testing.T) {
	Need(t)
	ctx := stepTimeout(t)
	data := scripted(ctx, t, driveReader, nil)
	for name, blocks := range map[string]int{"first": 30, "other": 40} {
		b := make([]byte, blocks*2048)
		copy(b[32769:], "CD001")
		copy(b[20*2048:], name)
		data[name+".iso"] = filepath.Join(t.TempDir(), name)
		if err := os.WriteFile(data[name+".iso"], b, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	s := try(ctx, t, Options{Data: data})
	s.start(ctx, ofStock("--memory", "128M", "--cpus", "1", "--cdrom", "/data/first.iso")...)
	s.must("it is protected", s.c.WaitProtected(ctx, "g"))
	a, b := s.l.Host("a"), s.l.Host("b")
	awaitDrive := func(h *Host, drive string) {
		t.Helper()
		s.until(ctx, fmt.Sprintf("on %s the guest has %q in its drive", h.Name, drive), time.Second, func() (bool, error) {
			consoleText, err := h.Exec(ctx, "sh", "-c", "tail -n 1 /data/pollux/guests/g/console.log")
			return err == nil && strings.Contains(consoleText, "drive: "+drive+";"), nil
		})
	}
	awaitDrive(a, "120 first")
	_, err := b.Exec(ctx, "mv", "/data/other.iso", "/data/elsewhere.iso")
	s.must("b lacks the other medium", err)
	if consoleText, err := s.c.Pollux(ctx, a, "guest", "cdrom", "g", "/data/other.iso"); err == nil || !strings.Contains(consoleText+err.Error(), "b: open /data/other.iso") {
		t.Errorf("a medium that b has not got: %s, %v", consoleText, err)
	}
	_, err = b.Exec(ctx, "mv", "/data/elsewhere.iso", "/data/other.iso")
	s.must("b has it", err)
	_, err = s.c.Pollux(ctx, a, "guest", "cdrom", "g", "/data/other.iso")
	s.must("the medium is changed", err)
	awaitDrive(a, "160 other")
	_, err = s.c.Pollux(ctx, a, "guest", "reset", "g", "--yes")
	s.must("the guest is reset", err)
	s.until(ctx, "it has booted again", time.Second, func() (bool, error) {
		consoleText, err := a.Exec(ctx, "grep", "-c", "^guest: .* CPU(s)", "/data/pollux/guests/g/console.log")
		return err == nil && strings.TrimSpace(consoleText) == "2", nil
	})
	awaitDrive(a, "160 other")
	s.must("it is protected still", s.c.WaitProtected(ctx, "g"))
	s.must("the plug of a is pulled", a.PowerCut())
	awaitDrive(b, "160 other")
	_, err = s.c.Pollux(ctx, b, "guest", "cdrom", "g", "--eject")
	s.must("the medium is taken out", err)
	awaitDrive(b, "0 ")
	_, err = s.c.Pollux(ctx, b, "guest", "stop", "g", "--force", "--yes")
	s.must("the guest is stopped", err)
	_, err = s.c.Pollux(ctx, b, "guest", "cdrom", "g", "/data/first.iso")
	s.must("the first medium is back", err)
	_, err = s.c.Pollux(ctx, b, "guest", "start", "g")
	s.must("it starts cold", err)
	awaitDrive(b, "120 first")
}
