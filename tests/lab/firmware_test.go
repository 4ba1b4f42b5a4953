package lab

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/tests/lab/artifacts"
	"github.com/pollux-ha/pollux/tools/emulated/emulator"
	"github.com/pollux-ha/pollux/vmm/firmware"
)

// What the guest does: at the first boot it sets a variable and reboots, at the second it checks for it.
const firmwareScript = `[ "$(cat /sys/class/dmi/id/product_uuid)" = 5c1d3b0e-52a7-4a8e-9d55-0c1f6f1f7a10 ] || echo "L2: FAILED identity: $(cat /sys/class/dmi/id/product_uuid /sys/class/dmi/id/sys_vendor)"
mkdir /efi
mount -t efivarfs efivarfs /efi || echo "L2: FAILED efivarfs"
v=/efi/Pollux-5e1f1c55-0d3c-4b37-9f0b-6a3d6f1f3b61
dmesg -r -s 1000000 | grep -iE '^<[0-3]>|WARNING: CPU|ACPI.*(error|warning)|firmware bug|not reserved' | sed 's/^/L2: complaint: /'
if [ -e $v ]; then
	echo "L2: second boot, the variable says $(tail -c +5 $v)"
	poweroff -f
fi
printf '\007\000\000\000kept' >$v && echo "L2: first boot"
reboot -f
`

// A guest boots from its own disk: Debian's OVMF finds GRUB, that finds the kernel. What it leaves in a variable of the
// firmware is there after a reboot, and when the machine is switched on anew with the same file.
func TestFirmware(t *testing.T) { bootFromDisk(t, 1) }

func TestFirmwareWithTwoCPUs(t *testing.T) { bootFromDisk(t, 2) }

func bootFromDisk(t *testing.T, cpus int) {
	needTools(t)
	if _, err := firmware.ReadImage("", ""); err != nil {
		t.Skipf("needs lab: %v", err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Minute)
	defer cancel()
	kernel, err := artifacts.Fetch(ctx, artifacts.Cloud)
	if err != nil {
		t.Fatal(err)
	}
	pollux, err := Binary(ctx)
	if err != nil {
		t.Fatal(err)
	}
	files := map[string]string{"/bin/pollux": pollux, "/disk": systemDisk(t, kernel, firmwareScript), firmware.DefaultCode: firmware.DefaultCode, firmware.DefaultVars: firmware.DefaultVars}
	err = LoneForFirmware(ctx, files, t.Logf, func(m *emulator.Machine) error {
		for _, want := range []string{"L2: first boot", "L2: second boot, the variable says kept"} {
			out := &transcript{}
			began := time.Now()
			err := m.Run(ctx, emulator.Command{
				Argv: []string{"pollux", "vm", "run", "--firmware", "uefi", "--firmware-vars", "/vars", "--disk", "/disk",
					"--memory", "320M", "--cpus", fmt.Sprint(cpus), "--no-reboot", "--uuid", "5c1d3b0e-52a7-4a8e-9d55-0c1f6f1f7a10"},
				Stdin: strings.NewReader(""), Stdout: out, Stderr: out,
			})
			t.Logf("pollux vm run, %.1f s:\n%s", time.Since(began).Seconds(), out)
			if err != nil {
				return fmt.Errorf("pollux vm run: %w", err)
			}
			text := out.String()
			if !strings.Contains(text, want) {
				t.Errorf("the guest did not print %q", want)
			}
			if strings.Contains(text, "L2: FAILED") || strings.Contains(text, "L2: complaint") {
				t.Error("the guest complains")
			}
			if !strings.Contains(text, fmt.Sprintf("with %d CPU(s)", cpus)) {
				t.Errorf("the guest does not have %d CPUs", cpus)
			}
		}
		return nil
	})
	if err != nil {
		t.Error(err)
	}
}

// changeMedium runs a guest from an empty disk and an installation medium, and ejects and reinserts the medium when the
// guest's output calls for it.
const changeMedium = `
pollux vm run --firmware uefi --disk /disk --cdrom /medium.iso --memory 320M --no-reboot </dev/null >/said 2>&1 &
p=$!
for word in "L2: installs from" "L2: the drive is empty"; do
	until grep -q "$word" /said; do kill -0 $p || { cat /said; exit 1; }; sleep 0.2; done
	kill -USR1 $p
done
wait $p
code=$?
cat /said
exit $code
`

// An installation medium is in a drive beside the disk that is still empty: the firmware finds its boot loader, and Linux notices that the medium goes
// and comes.
func TestFirmwareBootsAMedium(t *testing.T) {
	needTools(t)
	if _, err := firmware.ReadImage("", ""); err != nil {
		t.Skipf("needs lab: %v", err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 8*time.Minute)
	defer cancel()
	kernel, err := artifacts.Fetch(ctx, artifacts.Cloud)
	if err != nil {
		t.Fatal(err)
	}
	pollux, err := Binary(ctx)
	if err != nil {
		t.Fatal(err)
	}
	files := map[string]string{"/bin/pollux": pollux, "/medium.iso": installationMedium(t, kernel), firmware.DefaultCode: firmware.DefaultCode, firmware.DefaultVars: firmware.DefaultVars}
	err = LoneForFirmware(ctx, files, t.Logf, func(m *emulator.Machine) error {
		if _, err := m.Exec(ctx, nil, "truncate", "-s", "64M", "/disk"); err != nil {
			return err
		}
		out := &transcript{}
		err := m.Run(ctx, emulator.Command{
			Argv:  []string{"sh", "-c", changeMedium},
			Stdin: strings.NewReader(""), Stdout: out, Stderr: out,
		})
		t.Logf("pollux vm run:\n%s", out)
		for _, wantText := range []string{"L2: installs from CD001", "L2: the drive is empty", "L2: has CD001 again"} {
			if !strings.Contains(out.String(), wantText) {
				t.Errorf("the guest did not print %q", wantText)
			}
		}
		return err
	})
	if err != nil {
		t.Error(err)
	}
}

// installationMedium is an ISO 9660 image that boots as those of distributions do.
func installationMedium(t *testing.T, kernel *artifacts.Kernel) string {
	t.Helper()
	dir := t.TempDir()
	tree, iso := filepath.Join(dir, "tree"), filepath.Join(dir, "medium.iso")
	if err := os.MkdirAll(filepath.Join(tree, "boot/grub"), 0o700); err != nil {
		t.Fatal(err)
	}
	const script = `medium() { dd if=/dev/vdb bs=1 skip=32769 count=5 2>/dev/null; }
sectors() { cat /sys/block/vdb/size; }
echo "L2: installs from $(medium)"
while [ $(sectors) != 0 ]; do sleep 0.1; done
echo "L2: the drive is empty"
while [ $(sectors) = 0 ]; do sleep 0.1; done
echo "L2: has $(medium) again"
poweroff -f
`
	if err := artifacts.WriteGuestInit(kernel, filepath.Join(tree, "initrd"), script, nil); err != nil {
		t.Fatal(err)
	}
	image, err := os.ReadFile(kernel.Image)
	if err != nil {
		t.Fatal(err)
	}
	menu := "linux /vmlinuz " + artifacts.GuestCmdline + "\ninitrd /initrd\nboot\n"
	if err := errors.Join(os.WriteFile(filepath.Join(tree, "vmlinuz"), image, 0o600), os.WriteFile(filepath.Join(tree, "boot/grub/grub.cfg"), []byte(menu), 0o600)); err != nil {
		t.Fatal(err)
	}
	writeMedium(t, tree, iso)
	return iso
}

// writeMedium makes an image of a tree that boots as those of distributions do. GRUB reads the menu boot/grub/grub.cfg.
func writeMedium(t *testing.T, tree, iso string) {
	t.Helper()
	writeMediumWith(t, artifacts.GRUBForUEFI, tree, iso)
}

// writeMediumWith is writeMedium with the GRUB of a directory.
func writeMediumWith(t *testing.T, grub, tree, iso string) {
	t.Helper()
	tool, err := artifacts.Tool("grub-mkrescue")
	if err != nil {
		t.Skipf("needs lab: %v (Debian packages grub-efi-amd64-bin, grub-common, xorriso, mtools)", err)
	}
	if out, err := exec.CommandContext(t.Context(), tool, "-d", grub, "-o", iso, "--locales=", "--fonts=", "--themes=", tree).CombinedOutput(); err != nil {
		t.Fatalf("grub-mkrescue: %v: %s", err, out)
	}
}

// systemDisk is a disk with one FAT file system, on it GRUB where firmware looks for it, a kernel and its initial
// RAM disk.
func systemDisk(t *testing.T, kernel *artifacts.Kernel, script string, modules ...string) string {
	t.Helper()
	dir := t.TempDir()
	initrd, disk, loader, menu := filepath.Join(dir, "initrd"), filepath.Join(dir, "disk"), filepath.Join(dir, "loader"), filepath.Join(dir, "grub.cfg")
	if err := artifacts.WriteGuestInit(kernel, initrd, script, nil, append(modules, "efivarfs")...); err != nil {
		t.Fatal(err)
	}
	config := "search --no-floppy --file --set=root /vmlinuz\nlinux /vmlinuz " + artifacts.GuestCmdline + artifacts.QuickBoot + "\ninitrd /initrd\nboot\n"
	if err := os.WriteFile(menu, []byte(config), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, argv := range [][]string{
		{"grub-mkstandalone", "-O", "x86_64-efi", "-o", loader, "--modules=efi_gop fat linux normal search search_fs_file", "--locales=", "--fonts=", "--themes=", "boot/grub/grub.cfg=" + menu},
		{"truncate", "-s", "64M", disk},
		{"mkfs.vfat", "-F", "32", disk},
		{"mmd", "-i", disk, "::/EFI", "::/EFI/BOOT"},
		{"mcopy", "-i", disk, loader, "::/EFI/BOOT/BOOTX64.EFI"},
		{"mcopy", "-i", disk, kernel.Image, "::/vmlinuz"},
		{"mcopy", "-i", disk, initrd, "::/initrd"},
	} {
		tool, err := artifacts.Tool(argv[0])
		if err != nil {
			t.Skipf("needs lab: %v (Debian packages grub-efi-amd64-bin, grub-common, mtools, dosfstools)", err)
		}
		if out, err := exec.CommandContext(t.Context(), tool, argv[1:]...).CombinedOutput(); err != nil {
			t.Fatalf("%s: %v: %s", argv[0], err, out)
		}
	}
	return disk
}
