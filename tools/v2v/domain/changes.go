package domain

import (
	"regexp"
	"slices"
	"strings"
)

// The operating systems that the import distinguishes.
const (
	Windows = "windows"
	Linux   = "linux"
)

// Change is a difference between the source VM and the guest, with advice for each operating system. An empty text
// means that the system is unaffected. The import prints these texts, and the manual lists them.
type Change struct {
	What, Windows, Linux string
	Action               bool // see Left
}

var (
	newSystem = Change{
		What: "Windows on Pollux", Action: true,
		Windows: "no Windows guest has been tested yet. Import a copy first, test all of its functions, and keep the source VM",
	}
	biosBoot = Change{
		What:    BIOSBoot,
		Windows: "the guest boots with SeaBIOS, and has neither Secure Boot nor a TPM",
		Linux:   "the guest boots with SeaBIOS, which tries only the boot disk",
	}
	toUEFI = Change{
		What: "conversion to UEFI",
		Windows: "`--firmware uefi` needs an EFI partition. " +
			"In the source VM, run `mbr2gpt /convert /allowFullOS` (included in Windows 10 and Server 2019; " +
			"for Server 2016, run it from their installation ISO), switch the firmware to UEFI, boot once, shut down, and import again",
		Linux: "`--firmware uefi` needs EFI/BOOT/BOOTX64.EFI on an EFI partition. " +
			"In the source VM, create that partition, mount it on /boot/efi, and run `grub-install --target=x86_64-efi --removable`",
	}
	moreDisks = Change{
		What: "additional disks", Action: true,
		Windows: "Windows Server may leave them offline. Run `Get-Disk | Where-Object IsOffline | Set-Disk -IsOffline $false` in the guest",
	}
	newNIC = Change{
		What: "IP settings", Action: true,
		Windows: "Windows sees a new NIC, which uses DHCP. Save the output of `ipconfig /all` in the source VM. " +
			"In the guest, remove the old NIC in Device Manager (View, Show hidden devices), and enter static settings again",
	}
	screen = Change{
		What:    "screen",
		Windows: "the guest has a basic screen of at most 1024 by 768 pixels, for installation and repair. For daily work, enable Remote Desktop before migrating",
		Linux:   "the guest has no screen unless it boots with a BIOS or you use `--screen`. Access it over the network, or on the serial console if the kernel has `console=ttyS0`",
	}
	repairMenu = Change{
		What: "automatic repair",
		Windows: "after a crash, Windows may wait for input in a repair menu. " +
			"To prevent that, run `bcdedit /set {default} recoveryenabled no` and `bcdedit /set {default} bootstatuspolicy ignoreallfailures`",
	}
	fullShutdown = Change{
		What: "shutdown before migration", Action: true,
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

// plainScreen is the note for a VM's graphics adapter and remote display.
const plainScreen = "the guest has a basic screen only if it runs Windows, boots with a BIOS, or you use `--screen`"

// Changes returns all changes, in the order of the manual.
func Changes() []Change {
	return []Change{newSystem, biosBoot, toUEFI, moreDisks, newNIC, screen, usbDevice, repairMenu, fullShutdown, activation}
}

// BootAdvice returns instructions for converting a VM from BIOS to UEFI boot.
func BootAdvice(system string) string { return toUEFI.textFor(system) }

// WithBIOS returns the note for a guest that boots with a BIOS.
func (d *Domain) WithBIOS() Left { return Left{What: biosBoot.What, Why: biosBoot.textFor(d.System)} }

// textFor returns the text for an operating system, or both texts if the system is unknown.
func (c Change) textFor(system string) string {
	switch {
	case system == Windows || c.Linux == "": // USB devices are missing on every system
		return c.Windows
	case system == Linux:
		return c.Linux
	}
	return "Windows: " + c.Windows + ". Linux: " + c.Linux
}

// linuxes are substrings of the names that hypervisors use for Linux distributions.
var linuxes = []string{"linux", "debian", "ubuntu", "centos", "rhel", "redhat", "fedora", "suse", "sles", "rocky", "photon", "coreos", "l26", "l24"}

// beforeVirtio1 matches the names of distributions whose kernels have only legacy virtio drivers.
var beforeVirtio1 = regexp.MustCompile(`(?:(?:rhel|centos|oracle ?linux|enterprise linux)[ _/]?[2-6]|sles[ _/]?1[01]|debian[ _/]?[4-8])(?:\D|$)|other2[46]xlinux|^l24$`)

// setSystem derives System and LegacyVirtio from a hypervisor's name for the guest OS.
func (d *Domain) setSystem(name string) {
	name = strings.ToLower(name)
	d.LegacyVirtio = d.LegacyVirtio || beforeVirtio1.MatchString(name)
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

// noteChange adds a note about a device that differs in the guest.
func (d *Domain) noteChange(what string, c Change) { d.notef(what, "%s", c.textFor(d.System)) }

// noteSystemChanges adds the notes that apply to the VM's operating system whatever its devices. They go first, because
// they affect all the others.
func (d *Domain) noteSystemChanges() {
	var changes []Change
	switch d.System {
	case Windows:
		changes = []Change{newSystem, screen, repairMenu, fullShutdown, activation}
		if len(d.Disks) > 1 {
			changes = append(changes, moreDisks)
		}
		if len(d.Nets) > 0 { // whatever its model, the NIC moves to another slot
			changes = append(changes, newNIC)
		}
	case Linux:
		changes = []Change{screen}
	}
	if !d.Firmware && d.Kernel == "" {
		changes = slices.Insert(changes, 0, biosBoot)
	}
	for i, c := range changes {
		d.Left = slices.Insert(d.Left, i, Left{What: c.What, Why: c.textFor(d.System), Action: c.Action})
	}
}
