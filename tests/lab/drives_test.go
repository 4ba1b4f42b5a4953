package lab

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/tests/lab/artifacts"
	"github.com/pollux-ha/pollux/tools/emulated/emulator"
	"github.com/pollux-ha/pollux/vmm/firmware"
)

// withoutVirtio begins the script of a guest that has nothing but NVMe and SATA. complaints shows what their drivers have found wrong.
const withoutVirtio = `rmmod virtio_pci || echo "guest: FAILED to let go of virtio"
complaints() { dmesg -c -r | grep -iE '^<[0-4]>.*(nvme|ahci|ata[0-9]|sr[0-9 ]|scsi|I/O error|nobody cared)|WARNING: CPU' | sed 's/^/guest: FAILED: /'; }
until [ -b /dev/nvme0n1 ] && [ -b /dev/sr0 ] && [ -b /dev/sr1 ]; do sleep 0.2; done
`

// driveFiles writes the kernel and the initial RAM disk of such a guest into a folder. Debian's kernel for clouds has no driver for AHCI.
func driveFiles(ctx context.Context, t *testing.T, dir, script string, binaries map[string]string) {
	t.Helper()
	kernel, err := artifacts.Fetch(ctx, artifacts.Ordinary)
	if err != nil {
		t.Fatal(err)
	}
	err = errors.Join(copyFile(filepath.Join(dir, "vmlinuz"), kernel.Image),
		artifacts.WriteGuestInit(kernel, filepath.Join(dir, "guest.cpio"), withoutVirtio+script, binaries, "nvme", "ahci", "sr_mod", "isofs"))
	if err != nil {
		t.Fatal(err)
	}
}

// setup puts the system from the second drive on the disk, and sees the first medium go and come.
const setup = `dmesg | grep -iE 'nvme|ahci|ata[0-9]|sr[0-9 ]|scsi'
mkdir /second
mount -t iso9660 -o ro /dev/sr1 /second && blkdiscard /dev/nvme0n1 && dd if=/second/system of=/dev/nvme0n1 bs=1M conv=fsync || echo "guest: FAILED to install"
complaints
medium() { dd if=/dev/sr0 bs=2048 skip=16 count=1 2>/dev/null | head -c 6 | tail -c 5; }
echo "L2: installs from $(medium)"
while [ -n "$(medium)" ]; do sleep 0.2; done
echo "L2: the drive is empty"
while [ -z "$(medium)" ]; do sleep 0.2; done
echo "L2: has $(medium) again"
reboot -f
`

const runSetup = `
pollux vm run --firmware uefi --disk /disk,bus=nvme --cdrom /setup.iso --cdrom /second.iso --memory 384M </dev/null >/said 2>&1 &
p=$!
tail -f -n +1 /said &
shown=$!
for word in "L2: installs from" "L2: the drive is empty"; do
	until grep -q "$word" /said; do kill -0 $p || break; sleep 1; done
	kill -USR1 $p
done
wait $p
code=$?
kill $shown
grep -a L2: /said
exit $code
`

// An installation as that of Windows goes: firmware finds nothing on the NVMe disk and boots from the first CD drive, the installer takes what it needs from the
// second, and then firmware boots from the disk, although both media are still there.
func TestInstallationWithoutVirtio(t *testing.T) {
	needTools(t)
	if _, err := firmware.ReadImage("", ""); err != nil {
		t.Skipf("needs lab: %v", err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 25*time.Minute)
	defer cancel()
	kernel, err := artifacts.Fetch(ctx, artifacts.Cloud)
	if err != nil {
		t.Fatal(err)
	}
	pollux, err := Binary(ctx)
	if err != nil {
		t.Fatal(err)
	}
	first, second, out := t.TempDir(), t.TempDir(), t.TempDir()
	driveFiles(ctx, t, first, setup, nil)
	err = errors.Join(os.MkdirAll(filepath.Join(first, "boot/grub"), 0o700),
		os.WriteFile(filepath.Join(first, "boot/grub/grub.cfg"), []byte("linux /vmlinuz "+artifacts.GuestCmdline+"\ninitrd /guest.cpio\nboot\n"), 0o600),
		os.Rename(systemDisk(t, kernel, `echo "L2: runs from the disk of $(cat /sys/block/nvme0n1/size) sectors"; poweroff -f`), filepath.Join(second, "system")))
	if err != nil {
		t.Fatal(err)
	}
	files := map[string]string{"/bin/pollux": pollux, firmware.DefaultCode: firmware.DefaultCode, firmware.DefaultVars: firmware.DefaultVars}
	for name, tree := range map[string]string{"/setup.iso": first, "/second.iso": second} {
		files[name] = filepath.Join(out, name)
		writeMedium(t, tree, files[name])
	}
	guestOutput := &transcript{}
	err = LoneForFirmware(ctx, files, t.Logf, func(m *emulator.Machine) error {
		if _, err := m.Exec(ctx, nil, "truncate", "-s", "1G", "/disk"); err != nil {
			return err
		}
		return m.Run(ctx, emulator.Command{Argv: []string{"sh", "-c", runSetup}, Stdin: strings.NewReader(""), Stdout: io.MultiWriter(guestOutput, t.Output()), Stderr: t.Output()})
	})
	if err != nil || strings.Contains(guestOutput.String(), "FAILED") {
		t.Errorf("%v, or the guest complains", err)
	}
	for _, wantText := range []string{"L2: installs from CD001", "L2: the drive is empty", "L2: has CD001 again", "L2: runs from the disk of 2097152 sectors"} {
		if !strings.Contains(guestOutput.String(), wantText) {
			t.Errorf("the guest did not print %q", wantText)
		}
	}
}

// busyDrives leaves out complaints of the second drive, whose medium changes while it is read.
const busyDrives = `records write /dev/nvme0n1 /dev/sr0 &
while :; do
	complaints | grep -v sr1
	echo "has: $(cat /sys/block/nvme*/size | tr '\n' ' ')$(dd if=/dev/sr1 bs=2048 count=1 2>/dev/null | head -c 5);"
	sleep 2
done
`

// A guest that uses nothing of virtio writes to its disk and reads a CD without a pause. Its disk grows, it gets another one and another medium, and
// its host dies. All that it has called durable on its console, which is held like any output, is on the disk of the other host.
func TestGuestWithoutVirtioOutlivesItsHost(t *testing.T) {
	Need(t)
	ctx := stepTimeout(t)
	records, err := artifacts.Binary(ctx, "./tests/lab/records")
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	driveFiles(ctx, t, dir, busyDrives, map[string]string{"/bin/records": records})
	data := map[string]string{"vmlinuz": filepath.Join(dir, "vmlinuz"), "guest.cpio": filepath.Join(dir, "guest.cpio"), "records": records}
	for _, name := range []string{"first", "other"} {
		b := make([]byte, 500*2048)
		for block := range 500 {
			binary.LittleEndian.PutUint32(b[(block+1)*2048-4:], uint32(block))
		}
		copy(b, name)
		copy(b[32769:], "CD001")
		data[name+".iso"] = filepath.Join(dir, name)
		if err := os.WriteFile(data[name+".iso"], b, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	s := try(ctx, t, Options{Data: data})
	a, b := s.l.Host("a"), s.l.Host("b")
	s.start(ctx, ofStock("--memory", "192M", "--disk", "size=16M,bus=nvme", "--cdrom", "/data/first.iso", "--cdrom", "/data/first.iso")...)
	wantText := func(h *Host, what string, is func(console string) bool) {
		t.Helper()
		s.until(ctx, fmt.Sprintf("on %s %s", h.Name, what), time.Second, func() (bool, error) {
			console, err := s.c.Console(ctx, h, "g")
			if _, why, failed := strings.Cut(console, "FAILED"); failed {
				t.Fatalf("on %s the guest printed FAILED%.1000s", h.Name, why)
			}
			return err == nil && is(console), errors.Join(err, errors.New(end(console, 500)))
		})
	}
	has := func(h *Host, devices string) {
		t.Helper()
		wantText(h, "the guest has "+devices, func(console string) bool { return strings.Contains(console, "has: "+devices+";") })
	}
	var durable []string // the last word of the guest: four writers, and the reader
	goesOn := func(h *Host, by int) {
		t.Helper()
		before := durable
		wantText(h, fmt.Sprintf("each writer and the reader go on by %d from %v", by, before), func(console string) bool {
			all := regexp.MustCompile(`durable: (\d+) (\d+) (\d+) (\d+) read (\d+);`).FindAllStringSubmatch(console, -1)
			if len(all) == 0 {
				return false
			}
			if durable = all[len(all)-1][1:]; before == nil {
				before = durable
			}
			for i := range durable {
				now, _ := strconv.Atoi(durable[i])
				if was, _ := strconv.Atoi(before[i]); now < was+by {
					return false
				}
			}
			return true
		})
	}
	runOperation := func(what string, args ...string) {
		t.Helper()
		s.until(ctx, what, time.Second, func() (bool, error) { // the other host is asked first, and may be too busy to answer in time
			_, err := s.c.Pollux(ctx, a, append([]string{"guest"}, args...)...)
			if err != nil && !strings.Contains(err.Error(), "check the resources of") {
				t.Fatalf("%s: %v", what, err)
			}
			return err == nil, err
		})
	}
	has(a, "32768 first")
	s.must("it is protected", s.c.WaitProtected(ctx, "g"))
	runOperation("its disk grows, and it gets another one", "set", "g", "--disk-size", "0=24M", "--add-disk", "size=8M,bus=nvme")
	runOperation("its second drive gets another medium", "cdrom", "g", "/data/other.iso", "--drive", "1")
	has(a, "49152 16384 other")
	s.must("it is protected still", s.c.WaitProtected(ctx, "g"))
	goesOn(a, 10)

	s.must("the plug of a is pulled", a.PowerCut())
	s.must("the guest runs on b", s.c.WaitPrimary(ctx, "g", b))
	goesOn(b, 100) // more than once round its rings
	has(b, "49152 16384 other")
	if console, err := s.c.Console(ctx, b, "g"); err != nil || strings.Contains(console, "CPU(s)") {
		t.Errorf("the guest has booted on b (%v): %.500s", err, console)
	}
	_, err = s.c.Pollux(ctx, b, "guest", "stop", "g", "--force", "--yes")
	s.must("the guest is stopped", err)
	whole, err := b.Exec(ctx, append([]string{"sh", "-c", `cp /data/records /bin/ && chmod +x /bin/records && records check /data/pollux/guests/g/disk0.raw "$@"`, "sh"}, durable[:4]...)...)
	s.must(fmt.Sprintf("the disk has what was durable, %v:\n%s", durable[:4], whole), err)
}
