// Package devices chooses the disk bus and the NIC model of an imported guest, and predicts whether it will boot with
// them. It does no I/O.
package devices

import (
	"fmt"
	"slices"
	"strings"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/tools/v2v/domain"
	"github.com/pollux-ha/pollux/tools/v2v/linux"
)

// Facts holds what is known about a guest: first from its VM definition, then also from inspecting its disks.
type Facts struct {
	System string // as in domain.Domain
	// ForeignDisk is true if the source VM's boot disk is not virtio, and ForeignNIC if one of its NICs is not.
	// VirtioNIC is true if it has a virtio NIC.
	ForeignDisk, ForeignNIC, VirtioNIC bool
	LegacyVirtio                       bool
	// DirectKernel is true if the guest boots a kernel file of the host, which then provides the drivers.
	DirectKernel bool
	// OldCluster is true if some member does not support SATA disks and e1000 NICs.
	OldCluster bool

	// Bus and Model are the user's choices, or empty for none.
	Bus   raftstate.Bus
	Model raftstate.NICModel
	// VirtioWin is true if virtio drivers are injected into Windows.
	VirtioWin bool

	// Linux is nil until the disks are inspected. Converted is true if it describes them after virt-v2v has run.
	Linux     *linux.System
	Converted bool
	// Unchecked is the reason why Linux cannot be inspected, or why Windows' own disk driver cannot be enabled.
	Unchecked error
}

// Outlook predicts whether a guest will boot. Higher values are worse.
type Outlook int

const (
	Boots Outlook = iota
	Doubtful
	Fails
)

// Choice holds the chosen devices, with the reasons and the actions left to the user.
type Choice struct {
	Bus     raftstate.Bus
	Model   raftstate.NICModel
	Outlook Outlook
	// Obstacle gives the cause and the remedy if Outlook is Fails.
	Obstacle string
	Notes    []domain.Left
}

func (c *Choice) addAction(outlook Outlook, what, why string, a ...any) {
	note := domain.Left{What: what, Why: fmt.Sprintf(why, a...), Action: true}
	if c.Notes, c.Outlook = append(c.Notes, note), max(c.Outlook, outlook); outlook == Fails {
		c.Obstacle = note.Why
	}
}

// bootDrivers are the modules that Linux needs for a root file system on each bus. None of them pulls in another.
var bootDrivers = map[raftstate.Bus][]string{raftstate.BusVirtio: {"virtio_pci", "virtio_blk"}, raftstate.BusSATA: {"ahci", "sd_mod"}, raftstate.BusNVMe: {"nvme"}}

var nicDrivers = map[raftstate.NICModel][]string{raftstate.NICVirtio: {"virtio_pci", "virtio_net"}, raftstate.NICE1000: {"e1000e"}}

// Choose prefers virtio wherever the guest is known to have a driver for it.
func Choose(f Facts) (c Choice) {
	var whyBus, whyModel string
	c.Bus, whyBus = f.bus()
	c.Model, whyModel = f.model()
	if f.ForeignDisk || c.Bus != raftstate.BusVirtio {
		c.Notes = append(c.Notes, domain.Left{What: "disk bus", Why: fmt.Sprintf("%s, because %s", c.Bus, whyBus)})
	}
	if f.ForeignNIC || f.VirtioNIC && c.Model != raftstate.NICVirtio {
		c.Notes = append(c.Notes, domain.Left{What: "NIC model", Why: fmt.Sprintf("%s, because %s", c.Model, whyModel)})
	}
	switch {
	case f.Linux != nil:
		c.checkInspected(f)
	case f.System == domain.Windows:
		c.checkWindows(f)
	default:
		c.checkDescribed(f)
	}
	return c
}

const (
	requested = "it was requested"
	noVirtio1 = "the system's kernel may predate virtio 1.0"
	unproven  = "the system is not known to have virtio drivers"
)

// onlyVirtio returns the reason why virtio is the only option, or "" if there is a choice.
func (f Facts) onlyVirtio() string {
	switch {
	case f.OldCluster:
		return "not all members are upgraded to a version with SATA and e1000"
	case f.VirtioWin:
		return "Windows gets virtio drivers"
	case f.DirectKernel && !f.LegacyVirtio:
		return "the guest boots a kernel of the host"
	}
	return ""
}

func (f Facts) bus() (_ raftstate.Bus, why string) {
	switch s := f.Linux; {
	case f.Bus != "":
		return f.Bus, requested
	case f.onlyVirtio() != "":
		return raftstate.BusVirtio, f.onlyVirtio()
	case s != nil && f.obstacle(raftstate.BusVirtio) == "":
		return raftstate.BusVirtio, "the initramfs has its drivers"
	case s != nil:
		return raftstate.BusSATA, f.obstacle(raftstate.BusVirtio)
	case f.LegacyVirtio && f.System != domain.Windows:
		return raftstate.BusSATA, noVirtio1
	case !f.ForeignDisk, f.VirtioNIC && f.System == domain.Linux:
		return raftstate.BusVirtio, "the source VM uses virtio"
	}
	return raftstate.BusSATA, unproven
}

func (f Facts) model() (_ raftstate.NICModel, why string) {
	switch s := f.Linux; {
	case f.Model != "":
		return f.Model, requested
	case f.onlyVirtio() != "":
		return raftstate.NICVirtio, f.onlyVirtio()
	case s != nil && f.hasDriver(raftstate.NICVirtio):
		return raftstate.NICVirtio, "the kernel has its driver"
	case s != nil:
		return raftstate.NICE1000, "the kernel has no virtio 1.0 network driver"
	case f.Bus == raftstate.BusVirtio:
		return raftstate.NICVirtio, "virtio disks were requested"
	case f.LegacyVirtio && f.System != domain.Windows:
		return raftstate.NICE1000, noVirtio1
	case f.VirtioNIC:
		return raftstate.NICVirtio, "the source VM uses virtio"
	}
	return raftstate.NICE1000, unproven
}

func missing(needed, has []string) string {
	return strings.Join(slices.DeleteFunc(slices.Clone(needed), func(name string) bool { return slices.Contains(has, name) }), " and ")
}

func (f Facts) hasDriver(m raftstate.NICModel) bool {
	return missing(nicDrivers[m], f.Linux.Installed) == "" && (m != raftstate.NICVirtio || f.Linux.ModernVirtio())
}

// obstacle returns the reason why an inspected Linux would not boot from bus, or "" if it would.
func (f Facts) obstacle(bus raftstate.Bus) string {
	s := f.Linux
	switch lacks := missing(bootDrivers[bus], s.Boot); {
	case bus == raftstate.BusVirtio && !s.ModernVirtio():
		return "kernel " + s.Kernel + " predates virtio 1.0"
	case lacks != "":
		return "the initramfs lacks " + lacks
	case bus == raftstate.BusVirtio && (f.Converted || !f.ForeignDisk): // other device names refer to non-boot disks
	case bus != raftstate.BusSATA && slices.Contains(s.Names, "sd"):
		return "the system mounts /dev/sd* by name"
	case bus != raftstate.BusVirtio && slices.Contains(s.Names, "vd"):
		return "the system mounts /dev/vd* by name"
	case s.LVMDevices:
		return "LVM accepts only the disk IDs in " + lvmDevices
	}
	return ""
}

// Convertible reports whether virt-v2v would make an inspected Linux boot from virtio, where it does not yet.
func (f Facts) Convertible() bool {
	s := f.Linux
	return !f.Converted && f.obstacle(raftstate.BusVirtio) != "" && s.ModernVirtio() && missing(bootDrivers[raftstate.BusVirtio], s.Installed) == ""
}
