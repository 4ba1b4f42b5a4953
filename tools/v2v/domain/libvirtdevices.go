package domain

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// libvirtDevices reads the remaining devices, ignoring those that every guest has or that do not affect it.
func (d *Domain) libvirtDevices(devices *element) {
	devices.skip("emulator", "memballoon", "rng", "panic", "controller", "audio", "hub")
	for _, e := range devices.all("input") {
		if e.visited = oneOf(e.attr("type"), "tablet", "mouse", "keyboard"); e.visited {
			e.ignore()
		}
	}
	for _, e := range devices.all("tpm") {
		d.newTPM("<tpm>")
		e.ignore()
	}
	for _, e := range devices.all("watchdog") {
		if !oneOf(e.attr("model"), "", "i6300esb") {
			d.notef(e.title(), "the guest's watchdog is an i6300esb")
		}
		e.ignore()
	}
	for _, e := range devices.all("channel") {
		name := e.child("target").attr("name")
		if name == "" {
			name = e.attr("type")
		}
		if !strings.HasPrefix(name, "org.qemu.guest_agent") && !strings.Contains(name, "spice") {
			d.notef("<channel> "+name, "%s", unknown)
		}
		e.ignore()
	}
	for _, e := range devices.all("hostdev") {
		if e.visited = e.attr("type") == "usb"; e.visited {
			source := e.child("source")
			d.noteChange("USB device "+usbName(source.child("vendor").attr("id")+":"+source.child("product").attr("id")), usbDevice)
			e.ignore()
		}
	}
	for _, e := range devices.all("serial", "console") {
		source, port := e.child("source"), e.child("target").attr("port")
		switch kind := e.attr("type"); {
		case !oneOf(kind, "", "pty", "stdio", "vc", "null", "file", "spicevmc"):
			d.notef(strings.TrimSpace(e.title()+" "+source.attr("path")+source.attr("host")), "the device on this port is not imported: the guest's only serial port is its console")
		case e.name == "serial" && !oneOf(port, "", "0"):
			d.notef("<serial> port "+port, "the guest's only serial port is its console")
		}
		e.ignore()
	}
}

// libvirtDisks reads the disks in the VM's order, which is by target name within each bus, not the order in the
// definition. The boot disk goes first, because the firmware tries that position first.
func (d *Domain) libvirtDisks(root *element) error {
	var disks []*element
	for _, e := range root.child("devices").all("disk") {
		if kind := e.attr("device"); !oneOf(kind, "disk", "", "lun") {
			d.notef(e.title(), "only disks are imported")
			e.ignore()
			continue
		}
		disks = append(disks, e)
	}
	target := func(e *element) (bus, dev string) {
		return e.child("target").attr("bus"), e.child("target").attr("dev")
	}
	buses := map[string]int{} // in order of appearance
	for _, e := range disks {
		if bus, _ := target(e); buses[bus] == 0 {
			buses[bus] = len(buses) + 1
		}
	}
	slices.SortStableFunc(disks, func(a, b *element) int {
		aBus, aDev := target(a)
		bBus, bDev := target(b)
		if aBus != bBus {
			return buses[aBus] - buses[bBus]
		}
		if len(aDev) != len(bDev) { // sdz is before sdaa
			return len(aDev) - len(bDev)
		}
		return strings.Compare(aDev, bDev)
	})
	boots, first := -1, 0
	for i, e := range disks {
		if n, err := strconv.Atoi(e.child("boot").attr("order")); err == nil && (boots < 0 || n < first) {
			boots, first = i, n
		}
	}
	for _, e := range root.child("devices").all("interface") {
		if n, err := strconv.Atoi(e.child("boot").attr("order")); err == nil && (boots < 0 || n < first) {
			d.notef(BootOrder, "the source VM tries network boot first; the guest boots from its disks")
			break
		}
	}
	for i, e := range disks {
		k, err := d.libvirtDisk(e, i)
		if err != nil {
			return err
		}
		k.Boots = i == max(boots, 0)
		d.Disks = append(d.Disks, k)
	}
	d.bootFirst()
	return nil
}

// bootFirst moves the boot disk to the front.
func (d *Domain) bootFirst() {
	i := slices.IndexFunc(d.Disks, func(k Disk) bool { return k.Boots })
	if i > 0 {
		boot := d.Disks[i]
		d.Disks = slices.Insert(slices.Delete(d.Disks, i, i+1), 0, boot)
		d.notef(BootOrder, "the source VM boots from %s, which becomes the guest's first disk", boot.Name)
	}
}

func (d *Domain) libvirtDisk(e *element, number int) (Disk, error) {
	e.skip("type", "device", "model", "snapshot", "alias", "address", "boot", "privateData")
	target, driver, source := e.child("target"), e.child("driver"), e.child("source")
	target.skip("tray", "rotation_rate")
	k := Disk{Name: target.attr("dev"), Format: driver.attr("type"), ReadOnly: e.child("readonly") != nil, Serial: e.child("serial").text()}
	if k.Name == "" {
		k.Name = strconv.Itoa(number)
	}
	if oneOf(target.attr("bus"), "virtio", "") {
		k.Device = target.attr("dev")
	} else if strings.HasPrefix(k.Name, "sd") || strings.HasPrefix(k.Name, "hd") {
		k.Device = "sd" + k.Name[2:]
	}
	where := "disk " + k.Name + ": "
	if err := d.libvirtSource(&k, where, source); err != nil {
		return k, err
	}
	if len(k.Serial) > maxSerial {
		d.notef(where+"<serial>"+k.Serial, "a serial number is limited to %d characters", maxSerial)
		k.Serial = ""
	}
	k.Foreign = !oneOf(target.attr("bus"), "virtio", "")
	d.LegacyVirtio = d.LegacyVirtio || oneOf(e.attr("model"), "virtio-transitional")
	if e.child("transient") != nil {
		e.child("transient").skip("shareBacking")
		d.notef(where+"<transient>", keepsWrites)
	}
	if e.child("shareable") != nil {
		d.notef(where+"<shareable>", shared)
	}
	if b := e.child("blockio"); b != nil {
		b.skip("discard_granularity")
		for name, to := range map[string]*uint32{"logical_block_size": &k.LogicalBlock, "physical_block_size": &k.PhysicalBlock} {
			if text := b.attr(name); text != "" {
				n, err := strconv.ParseUint(text, 10, 32)
				if err != nil {
					return k, fmt.Errorf("%w: %s%s=%q", ErrDescription, where, name, short(text))
				}
				*to = uint32(n)
			}
		}
	}
	if backing := e.child("backingStore"); backing.child("source") == nil {
		backing.ignore() // an empty element means no backing file
	} else {
		backing.visited = false
	}
	driver.skip("name", "cache", "io", "discard", "detect_zeroes", "queues", "queue_size", "iothread", "iothreads", "error_policy", "rerror_policy", "copy_on_read",
		"event_idx", "ioeventfd", "packed", "ats", "iommu", "page_per_vq", "metadata_cache", "discard_no_unref")
	d.noteUnread(where, e, libvirtReasons)
	return k, nil
}

const (
	maxSerial   = 20
	keepsWrites = "writes become persistent: the source VM resets this disk at each start"
	shared      = "this disk is shared with other VMs: the guest gets an independent copy, and writes are no longer shared"
)

// libvirtSource reads the location of a disk's image.
func (d *Domain) libvirtSource(k *Disk, where string, e *element) error {
	e.skip("seclabel", "startupPolicy", "index", "mode", "reservations", "privateData", "fdgroup")
	if k.Source = e.attr("file"); k.Source == "" {
		k.Source = e.attr("dev")
	}
	if slices := e.child("slices"); slices != nil {
		return fmt.Errorf("%w: %sits image is a slice of a file (<slices>): copy the slice to a separate file, and specify it in <source>", ErrDescription, where)
	}
	if k.Source != "" {
		return nil
	}
	pool, volume, protocol, name := e.attr("pool"), e.attr("volume"), e.attr("protocol"), e.attr("name")
	switch {
	case volume != "":
		k.Elsewhere = fmt.Sprintf("it is volume %q in pool %q: find its path with `virsh vol-path --pool POOL VOLUME`", short(volume), short(pool))
	case protocol != "":
		k.Elsewhere = fmt.Sprintf("it is the network disk %q (%s): copy it to a file on the source system (qemu-img convert)", short(name), short(protocol))
	default:
		k.Elsewhere = "it is neither a file nor a block device: copy it to a file on the source system"
	}
	e.ignore()
	return nil
}

func (d *Domain) libvirtInterfaces(root *element) error {
	for i, e := range root.child("devices").all("interface") {
		if err := d.libvirtInterface(e, i); err != nil {
			return err
		}
	}
	return nil
}

func (d *Domain) libvirtInterface(e *element, number int) error {
	e.skip("alias", "target", "boot", "rom", "guest", "managed", "trustGuestRxFilters", "tune", "coalesce", "script", "downscript", "backend")
	where := fmt.Sprintf("NIC %d: ", number)
	s, driver, model, mac := e.child("source"), e.child("driver"), e.child("model"), e.child("mac")
	s.skip("portid", "index")
	mac.skip("type", "check", "currentAddress")
	n := Net{MAC: normalizeMAC(mac.attr("address")), Part: s.attr("portgroup"), Unplugged: e.child("link").attr("state") == "down", Device: libvirtName(e.child("address"))}
	switch kind := e.attr("type"); kind {
	case "bridge":
		n.Network = s.attr("bridge")
	case "network":
		n.Network = s.attr("network")
		s.attr("bridge") // the network's bridge on the host of a running VM
	case "direct":
		n.Network, n.NotBridged = s.attr("dev"), "it is attached directly to a host interface (macvtap)"
		s.attr("mode")
	default:
		n.Network, n.NotBridged = kind, fmt.Sprintf("it is attached to neither a bridge nor a network (%s)", short(kind))
		s.ignore()
	}
	if n.Network == "" {
		return fmt.Errorf("%w: NIC %d is not attached to a network", ErrDescription, number)
	}
	if err := d.libvirtVLAN(&n, where, e.child("vlan")); err != nil {
		return err
	}
	if q := driver.attr("queues"); q != "" {
		v, err := strconv.Atoi(q)
		if err != nil || v < 0 {
			return fmt.Errorf("%w: NIC %d has %q queues", ErrDescription, number, short(q))
		}
		n.Queues = v
	}
	driver.skip("name", "txmode", "ioeventfd", "event_idx", "rx_queue_size", "tx_queue_size", "iommu", "ats", "packed", "page_per_vq", "rss", "rss_hash_report", "host", "guest")
	if m := e.child("mtu").attr("size"); m != "" {
		v, err := strconv.Atoi(m)
		if err != nil || v < 0 {
			return fmt.Errorf("%w: NIC %d has an MTU of %q", ErrDescription, number, short(m))
		}
		n.MTU = v
	}
	n.Foreign = !oneOf(model.attr("type"), "", "virtio", "virtio-transitional", "virtio-non-transitional")
	d.LegacyVirtio = d.LegacyVirtio || oneOf(model.attr("type"), "virtio-transitional")
	if v := e.child("virtualport"); v != nil {
		d.notef(where+v.title(), "the guest's NIC is attached to a Linux bridge instead of this virtual switch")
		v.ignore()
	}
	d.Nets = append(d.Nets, n)
	d.noteUnread(where, e, libvirtReasons)
	return nil
}

// maxVLAN is the highest VLAN ID of IEEE 802.1Q.
const maxVLAN = 4094

// needsTrunk is the advice for a list of VLANs. A trunk would reach more than those, so the user must request it.
const needsTrunk = "frames that the guest tags itself are dropped: to pass all VLANs, use --bridge NUMBER=BRIDGE/trunk"

// libvirtVLAN reads the VLAN tags that the host adds to a NIC's frames. A single tag becomes Net.Part.
func (d *Domain) libvirtVLAN(n *Net, where string, e *element) error {
	var tags []string
	last := 0
	for _, t := range e.all("tag") {
		id := t.attr("id")
		v, err := strconv.ParseUint(id, 0, 12)
		if err != nil || v == 0 || v > maxVLAN {
			return fmt.Errorf("%w: %sinvalid VLAN %q", ErrDescription, where, short(id))
		}
		t.attr("nativeMode")
		tags, last = append(tags, id), int(v)
	}
	switch {
	case len(tags) == 1 && !oneOf(e.attr("trunk"), "yes"):
		n.Part, n.VLAN = tags[0], last
	case len(tags) > 0:
		d.notef(where+"<vlan> "+strings.Join(tags, ", "), needsTrunk)
		e.attr("trunk")
	}
	return nil
}

// libvirtName returns the name that most Linux systems give a NIC at this PCI address. Behind a PCIe port it follows
// from the bus number. On bus 0 it depends on the firmware, so the result is "".
func libvirtName(e *element) string {
	bus, errBus := strconv.ParseUint(e.attr("bus"), 0, 8)
	slot, errSlot := strconv.ParseUint(e.attr("slot"), 0, 8)
	e.ignore()
	if errBus != nil || errSlot != nil || bus == 0 {
		return ""
	}
	return fmt.Sprintf("enp%ds%d", bus, slot)
}
