package domain

import (
	"slices"
	"strings"
)

// The systems that a machine can have, as far as it matters here.
const (
	Windows = "windows"
	Linux   = "linux"
)

// Change is something that a guest finds different from the machine at home, with what to do about it. An empty text says that this system does not notice.
// The import prints these texts, and the manual lists them.
type Change struct{ What, Windows, Linux string }

// lvmDevices follows each note on disks whose IDs change.
const lvmDevices = ". LVM in RHEL 9 ignores disks that are not in /etc/lvm/devices/system.devices: remove that file in the source VM, and run `vgimportdevices -a` in the guest"

var (
	newSystem = Change{
		What:    "Windows on Pollux",
		Windows: "no Windows guest has been tested yet. Import a copy first, test all of its functions, and keep the source VM",
	}
	biosBoot = Change{
		What:    BIOSBoot,
		Windows: "the guest boots with SeaBIOS, from its first disk only, and has neither Secure Boot nor a TPM",
		Linux:   "the guest boots with SeaBIOS, from its first disk only",
	}
	toUEFI = Change{
		What: "conversion to UEFI",
		Windows: "`--firmware uefi` needs an EFI partition. " +
			"In the source VM, run `mbr2gpt /convert /allowFullOS` (included in Windows 10 and Server 2019; " +
			"for Server 2016, run it from their installation ISO), switch the firmware to UEFI, boot once, shut down, and import again",
		Linux: "`--firmware uefi` needs EFI/BOOT/BOOTX64.EFI on an EFI partition. " +
			"In the source VM, create that partition, mount it on /boot/efi, and run `grub-install --target=x86_64-efi --removable`",
	}
	bootLoader = Change{
		What: "UEFI variables",
		Linux: "the guest starts with empty UEFI variables, so its boot loader must be EFI/BOOT/BOOTX64.EFI on the EFI partition. " +
			"If that is missing, as on many Debian and Ubuntu systems, run `grub-install --target=x86_64-efi --removable` in the source VM",
	}
	diskDriver = Change{
		What: "disk driver",
		Windows: "the guest has virtio disks. Without the viostor driver, Windows fails to boot (INACCESSIBLE_BOOT_DEVICE). " +
			"`--virtio-win virtio-win.iso` injects it along with the NIC driver",
		Linux: "the guest has virtio disks. virtio_blk must be in the initial RAM disk, and /dev/sda becomes /dev/vda: use UUIDs in /etc/fstab" + lvmDevices,
	}
	nvmeDriver = Change{
		What: "NVMe disks",
		Windows: "with `--disk-bus nvme` the guest has NVMe disks. Windows includes the driver, but loads it at boot only if it was needed before " +
			"(INACCESSIBLE_BOOT_DEVICE). In the source VM, run `sc.exe config stornvme start= boot`, then shut down without rebooting",
		Linux: "with `--disk-bus nvme` the guest has NVMe disks. nvme must be in the initial RAM disk, and device names change: use UUIDs in /etc/fstab" + lvmDevices,
	}
	viostorVersion = Change{
		What: "viostor version",
		Windows: "the viostor driver of virtio-win versions after 0.1.271, up to 0.1.294, can return wrong data under load. " +
			"If the source VM has one of them, replace it",
	}
	moreDisks = Change{
		What: "additional disks",
		Windows: "Windows Server may leave all disks but the first offline. Before migrating, run `san policy=OnlineAll` in diskpart; " +
			"or afterwards run `Get-Disk | Where-Object IsOffline | Set-Disk -IsOffline $false` in PowerShell",
	}
	netDriver = Change{
		What: "NIC",
		Windows: "the guest has a new virtio NIC, which needs the netkvm driver and uses DHCP. " +
			"Static settings (address, gateway, DNS) stay with the old, hidden NIC. " +
			"Before migrating, save the output of `ipconfig /all`, and create a DHCP reservation for the MAC address so that the guest is reachable. " +
			"Then remove the old NIC in Device Manager (View, Show hidden devices), and enter the settings again",
		Linux: "the guest has a virtio NIC, which needs virtio_net. The interface name changes: update any configuration that uses it (netplan, /etc/network/interfaces, NetworkManager)",
	}
	screen = Change{
		What:    "screen",
		Windows: "the guest has a basic screen of at most 1024 by 768 pixels, for installation and repair. For daily work, enable Remote Desktop before migrating",
		Linux:   "the guest has no screen unless it boots with a BIOS or you use `--screen`. Access it over the network, or on the serial console if the kernel has `console=ttyS0`",
	}
	repairMenu = Change{
		What: "automatic repair",
		Windows: "after a crash, Windows may wait for input in a repair menu. " +
			"Before migrating, run `bcdedit /set {default} recoveryenabled no` and `bcdedit /set {default} bootstatuspolicy ignoreallfailures`",
	}
	wholeShutdown = Change{
		What: "shutdown before migration",
		Windows: "uninstall VMware Tools or VirtualBox Guest Additions, and shut Windows down completely: `powercfg /h off`, then `shutdown /s /t 0`. " +
			"Otherwise it resumes from hibernation on different hardware",
	}
	activation = Change{
		What:    "licences",
		Windows: "Windows and other software may detect new hardware and require reactivation. Have the product keys ready",
	}
	usbDevice = Change{
		What:    "USB devices",
		Windows: "guests have no USB, so licence dongles do not work: use a network USB server, or request a licence without a dongle from the vendor",
		Linux:   "",
	}
)

// plainScreen is said of a machine's graphics card, and of how its picture is served.
const plainScreen = "the guest has a basic screen only if it runs Windows, boots with a BIOS, or you use `--screen`"

// Changes are all of them, in the order of the manual.
func Changes() []Change {
	return []Change{newSystem, biosBoot, toUEFI, bootLoader, diskDriver, nvmeDriver, viostorVersion, moreDisks, netDriver, screen, usbDevice, repairMenu, wholeShutdown, activation}
}

// BootAdvice says how a machine that boots through a BIOS is converted to UEFI.
func BootAdvice(system string) string { return toUEFI.in(system) }

// WithBIOS is the note for a guest that boots through a BIOS.
func (d *Domain) WithBIOS() Left { return Left{What: biosBoot.What, Why: biosBoot.in(d.System)} }

// WithDiskDriver is what is left of a list where Windows is given its disk driver.
func WithDiskDriver(left []Left) []Left {
	return slices.DeleteFunc(left, func(l Left) bool { return strings.Contains(l.Why, diskDriver.Windows) })
}

// OnNVMe is what becomes of a list where the machine's disks are to be NVMe ones.
func (d *Domain) OnNVMe(left []Left) []Left {
	left = slices.DeleteFunc(left, func(l Left) bool { return strings.Contains(l.Why, diskDriver.in(d.System)) })
	return append(left, Left{What: nvmeDriver.What, Why: nvmeDriver.in(d.System)})
}

// in is what a change means in a system. Where nobody knows which one the machine has, it is told for both.
func (c Change) in(system string) string {
	switch {
	case system == Windows || c.Linux == "": // a USB device is missing everywhere
		return c.Windows
	case system == Linux:
		return c.Linux
	}
	return "Windows: " + c.Windows + ". Linux: " + c.Linux
}

// linuxes are parts of the names by which hypervisors call Linux distributions.
var linuxes = []string{"linux", "debian", "ubuntu", "centos", "rhel", "redhat", "fedora", "suse", "sles", "rocky", "photon", "coreos", "l26", "l24"}

// runs notes which system a machine has, by a name that a hypervisor has for it.
func (d *Domain) runs(name string) {
	name = strings.ToLower(name)
	switch {
	case strings.HasPrefix(name, "win") || strings.Contains(name, "windows") || strings.Contains(name, "microsoft.com/win"):
		d.System = Windows
	case d.System == "":
		for _, l := range linuxes {
			if strings.Contains(name, l) {
				d.System = Linux
			}
		}
	}
}

// differs tells of a device that a guest finds changed.
func (d *Domain) differs(what string, c Change) { d.leave(what, "%s", c.in(d.System)) }

// tellChanges tells what the system in the machine finds different whatever devices it has: first of all, for that concerns all the rest.
func (d *Domain) tellChanges() {
	var told []Change
	switch d.System {
	case Windows:
		told = []Change{newSystem, screen, repairMenu, viostorVersion, wholeShutdown, activation}
		if len(d.Disks) > 1 {
			told = append(told, moreDisks)
		}
		// Also a card that is a virtio one at home is a new one for Windows, since it has another place.
		if len(d.Nets) > 0 && !slices.ContainsFunc(d.Left, func(l Left) bool { return l.Why == netDriver.Windows }) {
			told = append(told, netDriver)
		}
	case Linux:
		told = []Change{screen}
		if d.Firmware {
			told = append(told, bootLoader)
		}
	}
	if !d.Firmware && d.Kernel == "" {
		told = slices.Insert(told, 0, biosBoot)
	}
	for i, c := range told {
		d.Left = slices.Insert(d.Left, i, Left{What: c.What, Why: c.in(d.System)})
	}
}
