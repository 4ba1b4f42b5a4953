package devices

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

const lvmDevices = "/etc/lvm/devices/system.devices"

// rebuild returns instructions for adding the drivers for bus to the initramfs.
func rebuild(bus raftstate.Bus) string {
	return fmt.Sprintf("run `dracut --force --add-drivers %s` in the source VM (Debian, Ubuntu: add them to /etc/initramfs-tools/modules, and run `update-initramfs -u`)",
		textfmt.Shell(strings.Join(bootDrivers[bus], " ")))
}

func (c *Choice) checkInspected(f Facts) {
	switch obstacle := f.obstacle(c.Bus); {
	case obstacle == "":
	case f.Convertible():
		c.addAction(Fails, "conversion", "%s. Import with `pollux guest import` and --convert, which has virt-v2v adapt the copy", f.obstacle(cmp.Or(f.Bus, raftstate.BusVirtio)))
	case missing(bootDrivers[c.Bus], f.Linux.Boot) != "":
		c.addAction(Fails, "initramfs", "%s: %s", obstacle, rebuild(c.Bus))
	default:
		c.addAction(Fails, "disks", "on %s disks, %s: change that in the source VM", c.Bus, obstacle)
	}
	if f.ForeignDisk && slices.Contains(f.Linux.Names, "hardware") {
		c.addAction(Doubtful, "disk names", "/etc/fstab or /etc/crypttab names disks by their former controller or ID: use UUIDs")
	}
	if (f.ForeignNIC || f.VirtioNIC) && !f.hasDriver(c.Model) {
		c.addAction(Boots, "network driver", "kernel %s cannot drive %s NICs, so the guest has no network: install its %s", f.Linux.Kernel, c.Model, strings.Join(nicDrivers[c.Model], " and "))
	}
}

func (c *Choice) checkWindows(f Facts) {
	switch {
	case f.VirtioWin:
		return
	case c.Bus == raftstate.BusVirtio && f.ForeignDisk:
		c.addAction(Doubtful, "disk driver", "without viostor, Windows fails to boot (INACCESSIBLE_BOOT_DEVICE). `--virtio-win virtio-win.iso` injects it")
	case c.Bus == raftstate.BusVirtio:
		c.addAction(Boots, "viostor version", "those of virtio-win after 0.1.271, up to 0.1.294, can return wrong data under load. If the source VM has one of them, replace it")
	case f.Unchecked != nil:
		c.addAction(Doubtful, "disk driver", "Windows' own %s driver cannot be enabled: %v. If the guest stops with INACCESSIBLE_BOOT_DEVICE, start it once in Safe Mode", c.Bus, f.Unchecked)
	}
	if c.Model == raftstate.NICVirtio && f.ForeignNIC && !f.VirtioNIC {
		c.addAction(Boots, "network driver", "install NetKVM from virtio-win")
	}
}

// checkDescribed checks a system that is known only from its VM definition.
func (c *Choice) checkDescribed(f Facts) {
	if f.LegacyVirtio && (c.Bus == raftstate.BusVirtio || c.Model == raftstate.NICVirtio) {
		c.addAction(Doubtful, "virtio", "%s. If so, use sata and e1000", noVirtio1)
	}
	if !f.ForeignDisk && c.Bus == raftstate.BusVirtio || f.Unchecked == nil && !f.DirectKernel {
		return
	}
	c.addAction(Doubtful, "initramfs", "it is not checked: %v. If Linux finds no disk, %s", cmp.Or(f.Unchecked, errors.New("it is a file of the host")), rebuild(c.Bus))
	if c.Bus != raftstate.BusSATA || !f.ForeignDisk {
		c.addAction(Doubtful, "disk names", "they change: use UUIDs in /etc/fstab")
	}
	if !f.LegacyVirtio {
		c.addAction(Doubtful, "LVM in RHEL 9", "it ignores disks that are not in %s: remove that file in the source VM, and run `vgimportdevices -a` in the guest", lvmDevices)
	}
}
