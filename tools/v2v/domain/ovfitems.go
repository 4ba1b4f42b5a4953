package domain

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// Resource types of CIM_ResourceAllocationSettingData (DSP0004, DSP0243 section 8).
const (
	ovfOther    = "0" // used by oVirt, with the kind in a Type field
	ovfCPU      = "3"
	ovfMemory   = "4"
	ovfIDE      = "5"
	ovfSCSI     = "6"
	ovfEthernet = "10"
	ovfStorage  = "20"
)

// ovfSilent are the resource types that are ignored without a note: bus controllers and input devices.
var ovfSilent = []string{"7", "8", "9", "13"}

// ovfDevices gives the notes for resource types that guests have no equivalent for.
var ovfDevices = map[string]string{
	"14": "floppy drives are not supported", "15": "use --cdrom to add a drive", "16": "use --cdrom to add a drive", "21": "the guest's only serial port is its console",
	"22": "parallel ports are not supported", "23": usbDevice.Windows, "24": plainScreen,
	"35": "sound is not supported",
}

func (o *ovf) hardware(h *element, configuration string) error {
	h.skip("System")
	if t := h.attr("transport"); t != "" {
		o.notef("transport="+strconv.Quote(t), "deployment settings are not passed to the guest")
	}
	chosen := items(h, configuration)
	for _, i := range chosen { // controllers first, because disks refer to them
		if kind := i.child("ResourceType").text(); oneOf(kind, ovfIDE, ovfSCSI, ovfStorage) {
			o.buses[instance(i)] = bus{kind: kind, vmware: vmwareBus(kind, i.child("ResourceSubType").text()), number: max(number(i.child("Address")), number(i.child("BusNumber")))}
		}
	}
	sortNICs(chosen)
	for _, i := range chosen {
		if err := o.item(i); err != nil {
			return err
		}
	}
	o.settings(h)
	return nil
}

// vmwareBus returns the name of a controller's bus in VMware's settings.
func vmwareBus(kind, subtype string) string {
	if strings.Contains(subtype, "nvme") {
		return "nvme"
	}
	return map[string]string{ovfIDE: "ide", ovfSCSI: "scsi", ovfStorage: "sata"}[kind]
}

// sortNICs orders the NICs among items by their addresses, if all have one. That order decides which is eth0.
func sortNICs(items []*element) {
	isOther := func(i *element) bool { return i.child("ResourceType").text() != ovfEthernet }
	nics := slices.DeleteFunc(slices.Clone(items), isOther)
	if slices.ContainsFunc(nics, func(i *element) bool { return i.child("AddressOnParent") == nil }) {
		return
	}
	slices.SortStableFunc(nics, func(a, b *element) int {
		return cmp.Compare(number(a.child("AddressOnParent")), number(b.child("AddressOnParent")))
	})
	for at, i := range items {
		if !isOther(i) {
			items[at], nics = nics[0], nics[1:]
		}
	}
}

// item reads one device.
func (o *ovf) item(i *element) error {
	i.skip("InstanceID", "InstanceId", "Description", "AutomaticDeallocation", "Reservation", "Limit", "Weight", "BusNumber", "Address", "AddressOnParent", "Parent",
		"configuration", "bound", "required", "CoresPerSocket", "Config", "Alias", "Template", "ApplicationList", "StorageId", "StoragePoolId", "CreationDate", "LastModified",
		"last_modified_date", "IsPlugged", "IsReadOnly", "VirtualQuantityUnits", "PoolID", "ConsumerVisibility", "MappingBehavior", "BootOrder", "Name", "Device", "SpecParams", "Type")
	name := cmp.Or(i.child("ElementName").text(), i.child("Caption").text())
	kind, sub := i.child("ResourceType").text(), i.child("ResourceSubType").text()
	var err error
	switch {
	case kind == ovfCPU:
		err = o.cpus(i, name)
	case kind == ovfMemory:
		err = o.memory(i, name)
	case o.isDisk(i, kind):
		if !oneOf(kind, ovfDisks...) { // such as a persistent memory module
			o.notef(fmt.Sprintf("%q (resource type %s)", name, kind), "its content is a disk in the archive, which becomes an additional disk")
		}
		err = o.disk(i, name)
	case kind == ovfEthernet:
		o.ethernet(i, sub)
	case kind == ovfStorage && i.child("Device").text() != "": // oVirt uses this type for a display
		o.notef(strconv.Quote(name), "%s", ovfDevices["24"])
	case oneOf(sub, "vmware.vtpm"), kind == ovfOther && oneOf(i.child("Type").text(), "tpm"):
		o.newTPM(strconv.Quote(name))
		i.ignore()
	case kind == ovfOther && oneOf(i.child("Type").text(), "rng", "balloon", "console", "controller", "watchdog"):
	case oneOf(kind, ovfIDE, ovfSCSI, ovfStorage) || slices.Contains(ovfSilent, kind):
	default:
		o.notef(fmt.Sprintf("%q (resource type %s)", name, kind), "%s", reason(ovfDevices, kind))
		i.ignore()
	}
	i.skip("AutomaticAllocation", "VirtualQuantity", "AllocationUnits")
	o.noteUnread(strconv.Quote(name)+": ", i, nil)
	return err
}

// count parses an item's VirtualQuantity.
func count(i *element, name string) (uint64, error) {
	n, err := strconv.ParseUint(i.child("VirtualQuantity").text(), 10, 63)
	if err != nil {
		return 0, fmt.Errorf("%w: %q has the invalid quantity %q", ErrDescription, short(name), short(i.child("VirtualQuantity").text()))
	}
	return n, nil
}

func (o *ovf) cpus(i *element, name string) error {
	if sockets := number(i.child("num_of_sockets")); sockets > 0 { // oVirt's
		o.CPUs = min(sockets, maxCPUs) * min(max(number(i.child("cpu_per_socket")), 1), maxCPUs) * min(max(number(i.child("threads_per_cpu")), 1), maxCPUs)
		i.skip("max_num_of_vcpus")
		return nil
	}
	n, err := count(i, name)
	o.CPUs = int(min(n, maxCPUs+1))
	return err
}

// memory reads the memory size. If the unit is missing, a value below 2^20 is taken as MiB and one from 64 MiB up as
// bytes. Values in between are implausible either way, and are rejected.
func (o *ovf) memory(i *element, name string) error {
	n, err := count(i, name)
	if err != nil {
		return err
	}
	unit, text := uint64(1), i.child("AllocationUnits").text()
	switch {
	case text != "":
		if unit, err = ovfUnit(text); err != nil {
			return err
		}
	case n < 1<<20:
		unit = 1 << 20
		o.notef(strconv.Quote(name), "no unit specified: assuming %d MiB", n)
	case n < 64<<20:
		return fmt.Errorf("%w: %q: %d has no unit, and is implausible as MiB or as bytes: add <rasd:AllocationUnits>, such as byte * 2^20", ErrDescription, short(name), n)
	}
	o.MemoryBytes, err = quantity(n, unit)
	return err
}

func (o *ovf) ethernet(i *element, model string) {
	n := Net{Network: i.child("Connection").text(), Unplugged: oneOf(i.child("AutomaticAllocation").text(), "false", "0")}
	for _, field := range []string{"MACAddress", "Address"} {
		if mac := normalizeMAC(i.child(field).text()); strings.Count(mac, ":") == 5 {
			n.MAC = mac
			break
		}
	}
	i.child("Connection").skip("ipAddress", "ipAddressingMode", "primaryNetworkConnection")
	i.skip("Linked")
	if n.Network == "" {
		n.Network, n.NotBridged = fmt.Sprintf("card%d", len(o.Nets)), "the definition specifies no network for it"
	}
	n.Foreign = !oneOf(model, "virtio", "virtio-net", "3") // oVirt's number for virtio
	for _, c := range i.all("Config") {
		if c.attr("key") == "slotInfo.pciSlotNumber" {
			n.Device = vmwareInterface(c.attr("value"))
		}
	}
	o.Nets = append(o.Nets, n)
}

// settings reads VMware's extension settings, ignoring those that do not affect the guest.
func (o *ovf) settings(h *element) {
	var names []string
	for _, c := range h.all("Config", "ExtraConfig") {
		key, value := c.attr("key"), c.attr("value")
		c.ignore()
		switch group, _, _ := strings.Cut(key, "."); {
		case key == "firmware":
			o.Firmware = oneOf(value, "efi")
		case oneOf(key, "bios.hddOrder"):
			o.vmwareBootOrder(value, func(disk int) string {
				p := o.slots[disk]
				return fmt.Sprintf("%s%d:%d", p.vmware, p.number, p.unit)
			})
		case key == "bootOptions.efiSecureBootEnabled" && oneOf(value, "true"):
			o.SecureBoot = true
		case key == "nestedHVEnabled" && oneOf(value, "true"):
			o.notef("virtualization", "%s", nested)
		case oneOf(value, "false", "0", "", "none") || oneOf(group, "tools", "powerOpInfo", "slotInfo", "connectable", "cpuHotAddEnabled", "memoryHotAddEnabled",
			"cpuHotRemoveEnabled", "wakeOnLanEnabled", "virtualICH7MPresent", "virtualSMCPresent", "nestedHVEnabled", "simultaneousThreads"):
		default:
			names = append(names, key+"="+value)
		}
	}
	if len(names) > 0 {
		o.notef("VMware settings: "+strings.Join(names, ", "), unknown)
	}
}

// virtualBox reads VirtualBox's extension element, the only place where its exports have the firmware type and the MAC
// addresses.
func (o *ovf) virtualBox(m *element) error {
	if m == nil {
		return nil
	}
	o.UUID = strings.Trim(m.attr("uuid"), "{}")
	hardware := m.child("Hardware")
	if oneOf(hardware.child("Platform").attr("architecture"), "arm") || strings.Contains(strings.ToLower(m.attr("OSType")), "arm64") {
		return checkArch("arm64")
	}
	if strings.HasPrefix(hardware.child("Firmware").attr("type"), "EFI") {
		o.Firmware = true
	}
	if kind := hardware.child("TrustedPlatformModule").attr("type"); !oneOf(kind, "", "none") {
		o.newTPM("TPM")
	}
	next := 0
	for _, a := range hardware.child("Network").all("Adapter") {
		if !oneOf(a.attr("enabled"), "true", "1") || next == len(o.Nets) {
			continue
		}
		n := &o.Nets[next]
		n.MAC = cmp.Or(normalizeMAC(a.attr("MACAddress")), n.MAC)
		n.Unplugged = n.Unplugged || oneOf(a.attr("cable"), "false", "0")
		next++
	}
	usb := append(hardware.child("USB").child("DeviceFilters").all("DeviceFilter"), hardware.child("USBController").all("DeviceFilter")...)
	for _, f := range usb { // devices that VirtualBox passes to the VM when they are plugged in
		if name := f.attr("vendorId") + ":" + f.attr("productId"); !oneOf(f.attr("active"), "false", "0") {
			o.noteChange(strings.TrimSpace("USB device "+usbName(name)+" "+f.attr("name")), usbDevice)
		}
	}
	for _, f := range hardware.child("SharedFolders").all("SharedFolder") {
		o.notef("shared folder "+strconv.Quote(f.attr("name")), "%s", libvirtReasons["filesystem"])
	}
	if clock := hardware.child("RTC").attr("localOrUTC"); clock != "" {
		o.LocalTime = oneOf(clock, "local")
	}
	m.ignore() // the rest repeats the items, or concerns only VirtualBox's host
	return nil
}

// cloud reads vCloud's settings for the NICs, which it identifies by index.
func (o *ovf) cloud(system *element) {
	for _, s := range sections(system, "NetworkConnectionSection") {
		for _, c := range s.all("NetworkConnection") {
			i, err := strconv.Atoi(c.child("NetworkConnectionIndex").text())
			if err != nil || i < 0 || i >= len(o.Nets) {
				continue
			}
			o.Nets[i].MAC = cmp.Or(o.Nets[i].MAC, normalizeMAC(c.child("MACAddress").text()))
			o.Nets[i].Unplugged = o.Nets[i].Unplugged || oneOf(c.child("IsConnected").text(), "false")
		}
		s.ignore()
	}
}

// oVirt reads the fields that oVirt adds next to a VM's sections.
func (o *ovf) oVirt(system *element) {
	if kind := number(system.child("BiosType")); kind >= 3 { // Q35 with OVMF, and the same with Secure Boot
		o.Firmware, o.SecureBoot = true, kind == 4
	}
	if zone := system.child("TimeZone").text(); zone != "" {
		if o.LocalTime = !oneOf(zone, "Etc/GMT", "GMT Standard Time"); o.LocalTime {
			o.notef("<TimeZone>"+zone, zoneClock)
		}
	}
	if oneOf(system.child("IsStateless").text(), "true") {
		o.notef("<IsStateless>", "writes become persistent: the source VM resets its disks at each start")
	}
	if system.child("TemplateId") == nil {
		return
	}
	if id := system.attr("id"); len(id) == 36 { // the UUID that the guest sees
		o.UUID = id
	}
	for _, e := range system.inner { // about fifty fields on how oVirt manages the VM
		if !strings.HasSuffix(e.name, "Section") {
			e.ignore()
		}
	}
}

// sortDisks sorts the disks by their bus position, not their order in the descriptor, and moves the boot disk to the
// front.
func (o *ovf) sortDisks(system *element) {
	for _, s := range sections(system, "BootOrderSection") {
		first := slices.IndexFunc(o.slots, func(p diskSlot) bool { return p.id == s.attr("instanceId") })
		if first >= 0 && !slices.ContainsFunc(o.Disks, func(k Disk) bool { return k.Boots }) {
			o.Disks[first].Boots = true
		}
		s.ignore()
	}
	kinds := map[string]int{} // in order of appearance
	for _, p := range o.slots {
		if kinds[p.kind] == 0 {
			kinds[p.kind] = len(kinds) + 1
		}
	}
	at := make([]int, len(o.Disks))
	for i := range at {
		at[i] = i
	}
	slices.SortStableFunc(at, func(a, b int) int {
		x, y := o.slots[a], o.slots[b]
		return cmp.Or(kinds[x.kind]-kinds[y.kind], x.number-y.number, x.unit-y.unit)
	})
	sorted := make([]Disk, 0, len(o.Disks))
	for _, i := range at {
		sorted = append(sorted, o.Disks[i])
	}
	o.Disks = sorted
	o.bootFirst()
}
