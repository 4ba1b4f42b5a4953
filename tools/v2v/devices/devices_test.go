package devices

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/tools/v2v/domain"
	"github.com/pollux-ha/pollux/tools/v2v/linux"
)

func TestChoose(t *testing.T) {
	const virtio, sata, all = "virtio_pci virtio_blk ", "ahci sd_mod ", "virtio_pci virtio_blk virtio_net ahci sd_mod e1000e"
	vmware := func(system string, f Facts) Facts {
		f.System, f.ForeignDisk, f.ForeignNIC = system, true, true
		return f
	}
	inspected := func(kernel, boot, installed string, names ...string) Facts {
		return vmware(domain.Linux, Facts{Linux: &linux.System{Kernel: kernel, Boot: strings.Fields(boot), Installed: strings.Fields(installed), Names: names}})
	}
	converted, rhel9, unchecked := inspected("6.1.0", virtio, all, "sd"), inspected("5.14.0", virtio+sata, all), errors.New("no tools")
	converted.Converted, rhel9.Linux.LVMDevices = true, true
	for name, c := range map[string]struct {
		facts    Facts
		devices  string
		outlook  Outlook
		wantText string
	}{
		"generic initramfs":    {inspected("6.1.0", virtio+sata, all), "virtio virtio", Boots, "has its drivers"},
		"/dev/sda in fstab":    {inspected("6.1.0", virtio+sata, all, "sd"), "sata virtio", Boots, "/dev/sd*"},
		"by-path in fstab":     {inspected("6.1.0", virtio, all, "hardware"), "virtio virtio", Doubtful, "use UUIDs"},
		"no virtio modules":    {inspected("6.1.0", sata, sata+"e1000e"), "sata e1000", Boots, "lacks virtio_pci and virtio_blk"},
		"only virtio_blk":      {inspected("3.10.0-1160.el7.x86_64", sata+"virtio_blk", all), "sata virtio", Boots, "lacks virtio_pci"},
		"only VMXNET3":         {inspected("6.1.0", sata, sata), "sata e1000", Boots, "has no network"},
		"RHEL 6":               {inspected("2.6.32-754.el6.x86_64", virtio+sata, all), "sata e1000", Boots, "predates virtio 1.0"},
		"RHEL 7.1":             {inspected("3.10.0-229.el7.x86_64", "sd_mod", all), "sata e1000", Fails, "--add-drivers 'ahci sd_mod'"},
		"only PVSCSI":          {inspected("6.1.0", "sd_mod", all, "sd"), "sata virtio", Fails, "--convert"},
		"converted":            {converted, "virtio virtio", Boots, ""},
		"RHEL 9 with LVM":      {rhel9, "sata virtio", Fails, "system.devices. Import with"},
		"uninspected":          {vmware(domain.Linux, Facts{Unchecked: unchecked}), "sata e1000", Doubtful, lvmDevices},
		"unknown on NVMe":      {vmware("", Facts{Unchecked: unchecked, Bus: raftstate.BusNVMe}), "nvme e1000", Doubtful, lvmDevices},
		"virtio on request":    {vmware(domain.Linux, Facts{Unchecked: unchecked, Bus: raftstate.BusVirtio}), "virtio virtio", Doubtful, "'virtio_pci virtio_blk'"},
		"virtio-scsi":          {Facts{System: domain.Linux, ForeignDisk: true, VirtioNIC: true, Unchecked: unchecked}, "virtio virtio", Doubtful, lvmDevices},
		"transitional":         {Facts{VirtioNIC: true, LegacyVirtio: true}, "sata e1000", Boots, "virtio 1.0"},
		"from KVM":             {Facts{VirtioNIC: true, Unchecked: unchecked}, "virtio virtio", Boots, "[]"},
		"during an upgrade":    {vmware(domain.Linux, Facts{OldCluster: true, LegacyVirtio: true}), "virtio virtio", Doubtful, "not all members"},
		"Windows":              {vmware(domain.Windows, Facts{}), "sata e1000", Boots, ""},
		"Windows with ISO":     {vmware(domain.Windows, Facts{VirtioWin: true}), "virtio virtio", Boots, ""},
		"BitLocker":            {vmware(domain.Windows, Facts{Unchecked: unchecked}), "sata e1000", Doubtful, "Safe Mode"},
		"Windows with vioscsi": {Facts{System: domain.Windows, ForeignDisk: true, VirtioNIC: true}, "sata virtio", Boots, ""},
		"Windows with viostor": {Facts{System: domain.Windows, VirtioNIC: true}, "virtio virtio", Boots, "0.1.294"},
	} {
		got := Choose(c.facts)
		if fmt.Sprint(got.Bus, " ", got.Model) != c.devices || got.Outlook != c.outlook || !strings.Contains(fmt.Sprint(got.Notes), c.wantText) {
			t.Errorf("%s: %+v", name, got)
		}
	}
}
