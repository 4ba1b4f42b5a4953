package domain

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// vmxKey distinguishes a .vmx file from other lists of settings.
var vmxKey = regexp.MustCompile(`(?im)^\s*(\.encoding|config\.version|virtualhw\.version|displayname|memsize|guestos)\s*=\s*"`)

func isVMX(text []byte) bool { return vmxKey.Match(text) }

// vmxEscape matches an escaped character in a value: |22 is a quote.
var vmxEscape = regexp.MustCompile(`\|[0-9A-Fa-f]{2}`)

// vmxSilent are the prefixes of VMware's own bookkeeping settings, which are ignored without a note.
var vmxSilent = []string{".encoding", "config.version", "virtualhw.", "nvram", "extendedconfigfile", "pcibridge", "svga.", "vmci0", "hpet0", "powertype.", "sched.", "toolscripts.",
	"tools.", "uuid.location", "vc.uuid", "replay.", "vmotion.", "migrate.", "cleanshutdown", "softpoweroff", "numa.", "hostcpuid.", "guestcpuid.", "usercpuid.", "evccompatibility",
	"monitor.phys", "viv.", "ftcpt.", "guestinfo.", "guestos", "remotedisplay.", "vm.createdate", "vmxstats.", "toolsinstallmanager.", "chipset.", "memallowautoscaledown", "gui.",
	"msg.", "proxyapps.", "isolation.", "annotation", "floppy0.filename", "floppy0.filetype", "floppy0.clientdevice", "floppy0.startconnected", "cpuid.corespersocket", "checkpoint.",
	"bios.bootdelay", "bios.bootretry", "unity.", "ehci.", "usb.", "usb_xhci", "uuid.action", "snapshot.", "log.", "mks.", "tools", "vmx.", "cryptostate", "encryption.", "policy.",
	"answer.", "digest", "signal.", "ide0.", "ide1.", "sata0.", "sata1.", "memtrimrate", "vm.genid", "roamingvm.", "disk.enableuuid", "hgfs."}

// vmxDisks are the disk buses, in the order in which VMware's BIOS scans them.
var vmxDisks = []string{"scsi", "sata", "nvme", "ide"}

// readVMX reads a VMware VM configuration.
func (d *Domain) readVMX(text []byte) error {
	s := newSettings()
	for line := range lines(text) {
		key, value, ok := strings.Cut(line, "=")
		if key = strings.TrimSpace(key); !ok || key == "" || key[0] == '#' {
			continue
		}
		value = strings.TrimSuffix(strings.TrimPrefix(strings.TrimSpace(value), `"`), `"`)
		s.set(key, vmxEscape.ReplaceAllStringFunc(value, func(e string) string {
			c, _ := strconv.ParseUint(e[1:], 16, 8)
			return string(rune(c))
		}))
	}
	d.Name = s.get("displayName")
	os := strings.ToLower(s.get("guestOS"))
	d.setSystem(os)
	d.LocalTime = d.System == Windows
	if s.has("encryption.data") && !s.has("memSize") {
		return fmt.Errorf("%w: the VM is encrypted: decrypt it in VMware (Settings, Options, Access Control)", ErrDescription)
	}
	if s.get("checkpoint.vmState") != "" {
		return errSuspended
	}
	if oneOf(s.get("cleanShutdown"), "false") {
		return fmt.Errorf("%w: it is running or has crashed. Shut it down, and copy its files again if these are copies. "+
			"To import the crash-consistent disks of a VM that can't be started, remove the line cleanShutdown", ErrNotShutDown)
	}
	if strings.HasPrefix(os, "arm") || strings.Contains(os, "arm64") {
		return checkArch("arm64")
	}
	for _, n := range []struct {
		key  string
		none uint64
		set  func(uint64)
	}{
		{"memSize", 32, func(n uint64) { d.MemoryBytes = min(n, 1<<32) << 20 }}, // VMware's default
		{"numvcpus", 1, func(n uint64) { d.CPUs = int(min(n, maxCPUs+1)) }},
	} {
		v := n.none
		if text := s.get(n.key); text != "" {
			var err error
			if v, err = strconv.ParseUint(text, 10, 63); err != nil {
				return fmt.Errorf("%w: %s = %q is not a number", ErrDescription, n.key, short(text))
			}
		}
		n.set(v)
	}
	d.Firmware = oneOf(s.get("firmware"), "efi")
	d.vmxBehavior(s)
	for _, name := range devices(s, vmxDisks...) {
		if strings.Contains(name, ":") {
			d.vmxDisk(s, name)
		}
	}
	d.vmwareBootOrder(s.get("bios.hddOrder"), func(disk int) string { return d.Disks[disk].Name })
	d.bootFirst()
	for _, name := range devices(s, "ethernet") {
		d.vmxNet(s, name)
	}
	for _, name := range devices(s, "floppy", "serial", "parallel", "sound", "pcipassthru", "sharedfolder", "hpet") {
		if s.on(name+".present") && !oneOf(name, "hpet0") {
			what := name
			if file := s.get(name + ".fileName"); file != "" {
				what += " (" + file + ")"
			}
			d.notef(what, unknown)
		}
		s.skipDevice(name)
	}
	d.vmxUSB(s)
	s.skip(vmxSilent...)
	d.noteUnreadSettings(s)
	return nil
}

// vmwareBootOrder marks the first existing disk of a list such as "sata0:0,scsi1:0" as the boot disk.
func (d *Domain) vmwareBootOrder(list string, address func(disk int) string) {
	for name := range strings.SplitSeq(short(list), ",") {
		for i := range d.Disks {
			if oneOf(address(i), strings.TrimSpace(name)) {
				d.Disks[i].Boots = true
				return
			}
		}
	}
}

// vmxBehavior reads the VM-wide settings that affect the guest.
func (d *Domain) vmxBehavior(s *settings) {
	hardware, err := strconv.Atoi(s.get("virtualHW.version"))
	if err != nil {
		hardware = firstLittleEndian
	}
	d.vmxIdentity(s.get("uuid.bios"), hardware, d.System == Windows)
	d.SecureBoot = s.on("uefi.secureBoot.enabled")
	if s.on("vhv.enable") {
		d.notef("virtualization", "%s", nested)
	}
	if s.on("vtpm.present") || s.get("managedVM.autoAddVTPM") != "" {
		d.newTPM("TPM")
	}
	for _, key := range []string{"userdata", "metadata", "vendordata", "ovfEnv"} {
		if s.get("guestinfo."+key) != "" {
			d.notef("guestinfo."+key, propertiesNote)
		}
	}
	if text := s.get("rtc.diffFromUTC"); text != "" {
		seconds, err := strconv.ParseInt(text, 10, 32)
		if err != nil {
			d.notef("rtc.diffFromUTC "+text, "%s", utcClock)
		}
		d.LocalTime, d.ClockOffset = false, int32(seconds)
	}
}

// vmxUSB adds notes for USB devices: host devices that VMware connects at each start, and virtual ones other than input
// devices and hubs.
func (d *Domain) vmxUSB(s *settings) {
	for _, k := range slices.Sorted(slices.Values(s.devices["usb"])) {
		if value := s.get(k); strings.HasPrefix(k, "usb.autoconnect.device") && value != "" {
			d.noteChange("USB device "+usbName(value), usbDevice)
		}
	}
	for _, name := range devices(s, "usb", "usb_xhci", "ehci") {
		kind := s.get(name + ".deviceType")
		if s.on(name+".present") && strings.Contains(name, ":") && !oneOf(kind, "", "hid", "hub", "mouse", "keyboard", "tablet") {
			d.noteChange(strings.TrimSpace("USB device "+name+" "+kind+" "+s.get(name+".fileName")), usbDevice)
		}
		s.skipDevice(name)
	}
}

// usbIDs matches vendor and product IDs in the notations of hypervisors: 0x529:0x1, "vid:0529 pid:0001 autoclean:0",
// host=0529:0001.
var usbIDs = regexp.MustCompile(`(?i)(?:\bvid:|^)(?:0x)?([0-9a-f]{1,4})(?::| pid:)(?:0x)?([0-9a-f]{1,4})(?: |$)`)

// usbName returns a USB device's IDs in lsusb's notation, or text unchanged if it has none.
func usbName(text string) string {
	if m := usbIDs.FindStringSubmatch(text); m != nil {
		return strings.ToLower(fmt.Sprintf("%04s:%04s", m[1], m[2]))
	}
	return text
}

func (d *Domain) vmxDisk(s *settings, name string) {
	defer s.skipDevice(name)
	defer s.skipDevice(strings.Split(name, ":")[0])
	kind, file := s.get(name+".deviceType"), s.get(name+".fileName")
	if !s.on(name + ".present") {
		return
	}
	if strings.Contains(strings.ToLower(kind), "cdrom") || strings.HasSuffix(strings.ToLower(file), ".iso") {
		d.notef(strings.TrimSpace(name+" "+file), "%s", ovfDevices["15"])
		return
	}
	k := Disk{Name: name, Source: file, Format: "vmdk", Foreign: true}
	if k.Source == "" {
		k.Elsewhere = "the definition specifies no file for it"
	} else {
		k.Elsewhere = "copy its .vmdk files from the VMware datastore to the directory of the VM definition"
	}
	where := "disk " + name + ": "
	if strings.Contains(strings.ToLower(s.get(name+".mode")), "nonpersistent") {
		d.notef(where+s.get(name+".mode"), keepsWrites)
	}
	if bus, _, _ := strings.Cut(name, ":"); !oneOf(s.get(bus+".sharedBus"), "", "none") || oneOf(s.get(name+".sharing"), "multi-writer") {
		d.notef(where+"shared", shared)
	}
	d.Disks = append(d.Disks, k)
}

func (d *Domain) vmxNet(s *settings, name string) {
	defer s.skipDevice(name)
	if !s.on(name + ".present") {
		return
	}
	n := Net{MAC: normalizeMAC(s.get(name + ".address")), Network: s.get(name + ".networkName"), Unplugged: oneOf(s.get(name+".startConnected"), "false")}
	if n.MAC == "" {
		n.MAC = normalizeMAC(s.get(name + ".generatedAddress"))
	}
	if n.Network == "" {
		n.Network = s.get(name + ".dvs.portgroupId")
	}
	if n.Network == "" {
		n.Network, n.NotBridged = s.get(name+".connectionType"), "VMware specifies only a connection type for it, not a network"
	}
	if n.Network == "" {
		n.Network = "bridged" // VMware's default
	}
	n.Device, n.Foreign = vmwareInterface(s.get(name+".pciSlotNumber")), true
	d.Nets = append(d.Nets, n)
}

// vmwareInterface returns systemd's name for the NIC with a pciSlotNumber. The bits above the tenth select a function
// of its bridge.
func vmwareInterface(slotNumber string) string {
	slot, err := strconv.ParseUint(slotNumber, 10, 13)
	if err != nil {
		return ""
	}
	return fmt.Sprintf("ens%d", slot&0x3ff+slot>>10)
}
