package scenario

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/pollux-ha/pollux/tests/lab"
	"github.com/pollux-ha/pollux/tests/lab/artifacts"
	"github.com/pollux-ha/pollux/tests/lab/images"
	"github.com/pollux-ha/pollux/vmm/firmware"
)

// biosVMX names no firmware, as VMware writes it for a BIOS.
const biosVMX = `config.version = "8"
virtualHW.version = "11"
guestOS = "debian12-64"
memSize = "512"
scsi0.present = "TRUE"
scsi0.virtualDev = "lsilogic"
scsi0:0.present = "TRUE"
scsi0:0.fileName = "debian.vmdk"
ethernet0.present = "TRUE"
ethernet0.virtualDev = "vmxnet3"
ethernet0.networkName = "VM Network"
ethernet0.addressType = "static"
ethernet0.address = "00:50:56:00:00:42"
`

// A Debian server on an MBR disk is imported from VMware, boots, keeps PostgreSQL's connections and transactions through a power cut, and
// reboots on the other host.
func TestBIOSServerMovesIn(t *testing.T) {
	lab.Need(t)
	_, noBIOS := firmware.ReadBIOS("", "")
	_, noGRUB := os.Stat(artifacts.GRUBForBIOS)
	if err := errors.Join(noBIOS, noGRUB); err != nil {
		t.Skipf("needs lab: %v (Debian packages seabios, grub-pc-bin)", err)
	}
	s := emptyStage(t)
	ctx, dir := t.Context(), t.TempDir()
	image, err := images.Postgres(ctx, artifacts.Shared(""), t.Logf)
	s.must("the image is there", err)
	raw, vmdk, vmx := filepath.Join(dir, "raw"), filepath.Join(dir, "vmdk"), filepath.Join(dir, "vmx")
	s.must("its disk has an MBR", image.WriteMBR(ctx, raw, artifacts.GRUBForBIOS))
	s.must("it is VMware's", errors.Join(tool(ctx, "qemu-img", "convert", "-f", "raw", "-O", "vmdk", raw, vmdk), os.WriteFile(vmx, []byte(biosVMX), 0o644)))
	data := map[string]string{"srv/debian.vmdk": vmdk, "srv/debian.vmx": vmx}
	a, b := s.openForImport(lab.Options{Firmware: true, MemoryMiB: 1536, DiskMiB: 4096, Hosts: []lab.HostOptions{{Name: "a", Data: data}, {Name: "b"}}})
	_, err = s.cluster.Pollux(ctx, a, "guest", "import", guestName, "/data/srv/debian.vmx", "--bridge", "VM Network=lan", "--disk-bus", "virtio") // the host can't see that its kernel has only virtio
	s.must("it is imported", err)

	s.must("host b is off while the guest boots", b.PowerOff(ctx))
	s.startGuest()
	boot, err := s.ssh(ctx, "test ! -e /sys/firmware/efi && test $(blkid -p -o value -s PTTYPE /dev/vda) = dos && cat /proc/sys/kernel/random/boot_id")
	s.must("it has booted with a BIOS from an MBR", err)
	s.must("host b is on again", b.PowerOn(ctx))
	s.protected()

	l := s.startLoad()
	l.more(20)
	s.pullPlug()
	l.more(20)
	l.end()
	l.check(ctx)

	_, err = s.ssh(ctx, "systemd-run --quiet --on-active=1 systemctl reboot")
	s.must("it is told to reboot", err)
	s.eventually("it has rebooted on b", func(ctx context.Context) error {
		id, err := s.ssh(ctx, "cat /proc/sys/kernel/random/boot_id")
		if err == nil && id == boot {
			return errors.New("it is the same boot")
		}
		return err
	})
	s.databaseUp()
	l.check(ctx)
}
