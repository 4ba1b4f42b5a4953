package images

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/pollux-ha/pollux/tests/lab/artifacts"
)

var vmwareRecipe = &recipe{name: "vmware", parent: guestRecipe, steps: []step{{script: "postgres.sh"}, {"postgres-data.sh", true}, {script: "vmware.sh"}}, env: []string{"NOXSAVE=" + artifacts.NoXSAVE()}}

// growESP moves the EFI partition to 64 MiB of new space at the end of the disk. virt-v2v wants 10 MB free in every file system,
// and the grub.cfg that comes with the signed GRUB of a default installation.
const growESP = `set -e
PATH=$PATH:/usr/sbin
cd "$(dirname "$0")"
mcopy -s -i "$0@@1M" ::EFI .
printf 'search --label --set=root root\nconfigfile /boot/grub/grub.cfg\n' >EFI/debian/grub.cfg
end=$(($(stat -c %s "$0") / 1048576 + 1))
truncate -s $((end + 65))M "$0"
sfdisk -q --relocate gpt-bak-std "$0"
echo "${end}M,64M" | sfdisk -q -N 1 "$0"
mformat -i "$0@@${end}M" -T 131072 -h 64 -s 32
mcopy -s -i "$0@@${end}M" EFI ::
rm -r EFI
`

// VMware returns the VMDK file of a PostgreSQL server whose installation was completed under QEMU, on PVSCSI and VMXNET3. Its fstab names /dev/sda.
//
// With firmware "bios" it has no virtio modules at all. With "uefi" it has no fallback loader, and its initramfs drives only PVSCSI.
func VMware(ctx context.Context, cache, firmware string, logf func(string, ...any)) (string, error) {
	b := builder{cache, logf}
	img, err := b.image(ctx, "vmware", vmwareRecipe)
	if err != nil {
		return "", err
	}
	dir := filepath.Join(img.Dir, firmware)
	return filepath.Join(dir, "disk.vmdk"), b.once(dir, func(dir string) (err error) {
		raw, drivers := filepath.Join(dir, "disk.raw"), "/vmw_pvscsi.ko"
		defer os.Remove(raw)
		if firmware == "bios" {
			drivers, err = "/ahci.ko "+drivers, img.WriteMBR(ctx, raw, "/usr/lib/grub/i386-pc")
		} else {
			err = run(ctx, "cp", "--sparse=always", img.Disk, raw)
		}
		if err != nil {
			return err
		}
		out, err := exec.CommandContext(ctx, "qemu-system-x86_64", "-nodefaults", "-display", "none", "-serial", "stdio", "-no-reboot", "-m", "768",
			"-device", "pvscsi", "-device", "scsi-hd,drive=d", "-drive", "if=none,id=d,format=raw,cache=unsafe,file="+raw, "-device", "vmxnet3,romfile=",
			"-kernel", img.Kernel, "-initrd", img.Initrd, "-append", "root=LABEL=root rw console=ttyS0 quiet panic=-1 mitigations=off init=/prepare firmware="+firmware).CombinedOutput()
		if err != nil {
			return fmt.Errorf("qemu: %w\n%s", err, out)
		}
		if !bytes.Contains(out, []byte("prepared with: "+drivers+" .")) {
			return fmt.Errorf("the %s guest did not get an initramfs with exactly %s:\n%s", firmware, drivers, out)
		}
		if firmware == "uefi" {
			if err := run(ctx, "sh", "-c", growESP, raw); err != nil {
				return err
			}
		}
		return run(ctx, "qemu-img", "convert", "-f", "raw", "-O", "vmdk", raw, filepath.Join(dir, "disk.vmdk"))
	})
}
