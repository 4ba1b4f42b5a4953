package domain

import (
	"cmp"
	"fmt"
	"regexp"
	"strconv"
	"strings"
)

// proxmoxKey recognizes a Proxmox VM configuration (/etc/pve/qemu-server/NUMBER.conf, or the output of `qm config
// NUMBER`).
var proxmoxKey = regexp.MustCompile(`(?m)(?:^|\r)(memory|cores|sockets|ostype|scsihw|bootdisk|vmgenid|smbios1|net0|scsi0|virtio0): ?\S`)

func isProxmox(text []byte) bool { return proxmoxKey.Match(text) }

// readProxmox reads a Proxmox VM configuration.
func (d *Domain) readProxmox(text []byte) error {
	s := newSettings()
	for line := range lines(text) {
		if strings.HasPrefix(line, "[") { // snapshots follow
			break
		}
		if key, value, ok := strings.Cut(line, ":"); ok && !strings.HasPrefix(line, "#") {
			s.set(key, strings.TrimSpace(value))
		}
	}
	s.skip("description", "digest", "onboot", "startup", "tags", "protection", "machine", "scsihw", "ostype", "vmgenid", "agent", "tablet", "balloon", "shares", "cpulimit", "cpuunits",
		"hotplug", "numa", "meta", "template", "parent", "autostart", "keyboard", "efidisk0", "rng0", "reboot", "snaptime", "unused", "serial0", "vcpus", "running", "freeze", "affinity")
	d.Name = s.get("name")
	if system := s.get("ostype"); strings.HasPrefix(system, "w") { // win11, wxp, w2k8
		d.System = Windows
	} else {
		d.setSystem(system)
	}
	if err := checkArch(s.get("arch")); err != nil {
		return err
	}
	numbers := map[string]uint64{"memory": 512, "cores": 1, "sockets": 1} // Proxmox's defaults
	for key := range numbers {
		first, _, _ := strings.Cut(s.get(key), ",")
		first = strings.TrimPrefix(first, "current=")
		if first == "" {
			continue
		}
		n, err := strconv.ParseUint(first, 10, 32)
		if err != nil {
			return fmt.Errorf("%w: %s: %q is not a number", ErrDescription, key, short(first))
		}
		numbers[key] = n
	}
	d.MemoryBytes, d.CPUs = numbers["memory"]<<20, int(min(numbers["cores"]*numbers["sockets"], maxCPUs+1))
	d.Firmware = oneOf(s.get("bios"), "ovmf")
	kind, _, _ := strings.Cut(strings.TrimPrefix(s.get("cpu"), "cputype="), ",")
	if d.CPU = "pair"; kind == "host" || kind == "max" {
		d.CPU = "host"
		d.notef("cpu: "+kind, hostCPUNote)
	}
	d.proxmoxIdentity(s.get("smbios1"))
	d.LocalTime = s.on("localtime") || !s.has("localtime") && d.System == Windows
	if s.get("tpmstate0") != "" {
		d.newTPM("tpmstate0")
	}
	if _, o := options(s.get("efidisk0")); d.Firmware {
		d.SecureBoot = oneOf(o["pre-enrolled-keys"], "1", "yes", "on", "true")
	}
	if oneOf(s.get("lock"), "suspended", "suspending") || s.get("vmstate") != "" {
		return errSuspended
	}
	for _, name := range devices(s, "usb", "hostpci") {
		first, o := options(s.get(name))
		switch device := cmp.Or(o["host"], o["mapping"], first); {
		case strings.HasPrefix(name, "hostpci"):
			d.notef(strings.TrimSpace(name+" "+device), "%s", libvirtReasons["hostdev"])
		case device != "spice" && device != "":
			d.noteChange("USB device "+usbName(device), usbDevice)
		}
	}
	d.proxmoxDisks(s)
	for _, name := range devices(s, "net") {
		if err := d.proxmoxNet(s.get(name), proxmoxName(name, s.get("machine"))); err != nil {
			return err
		}
	}
	d.noteUnreadSettings(s)
	return nil
}

// options parses a comma-separated list of key=value pairs. first is the leading item if that has no key.
func options(s string) (first string, o map[string]string) {
	o = map[string]string{}
	for i, part := range strings.Split(s, ",") {
		key, value, ok := strings.Cut(part, "=")
		if i == 0 && !ok {
			first = part
			continue
		}
		o[key] = value
	}
	return first, o
}

func (d *Domain) proxmoxDisks(s *settings) {
	boot := s.get("bootdisk")
	if order, ok := strings.CutPrefix(s.get("boot"), "order="); ok {
		for device := range strings.SplitSeq(order, ";") {
			if boot = device; !strings.HasPrefix(device, "net") && !strings.Contains(s.values[device], "media=cdrom") {
				break
			}
		}
	}
	for _, name := range devices(s, "virtio", "scsi", "sata", "ide") {
		volume, o := options(s.get(name))
		if volume == "" {
			volume = o["file"]
		}
		if o["media"] == "cdrom" {
			if volume != "none" {
				d.notef(name+": "+volume, "%s", ovfDevices["15"])
			}
			continue
		}
		k := Disk{Name: name, Source: volume, Serial: o["serial"], ReadOnly: o["ro"] == "1", Boots: name == boot}
		if storage, path, ok := strings.Cut(volume, ":"); ok {
			k.Source = path[strings.LastIndex(path, "/")+1:]
			k.Elsewhere = fmt.Sprintf("it is a volume in the Proxmox storage %q: locate it with `pvesm path VOLUME`, and copy it to the directory of the VM definition", short(storage))
		}
		if len(k.Serial) > maxSerial {
			d.notef("disk "+name+": serial="+k.Serial, "a serial number is limited to %d characters", maxSerial)
			k.Serial = ""
		}
		k.Foreign = !strings.HasPrefix(name, "virtio")
		d.Disks = append(d.Disks, k)
	}
	d.bootFirst()
}

// proxmoxName returns the Linux name of a NIC in a Proxmox VM. The first six have fixed PCI slots, which on Q35 are
// behind a bridge.
func proxmoxName(device, machine string) string {
	n, err := strconv.Atoi(strings.TrimPrefix(device, "net"))
	switch {
	case err != nil || n > 5:
		return ""
	case strings.Contains(machine, "q35"):
		return fmt.Sprintf("enp6s%d", 18+n)
	}
	return fmt.Sprintf("ens%d", 18+n)
}

func (d *Domain) proxmoxNet(text, device string) error {
	_, o := options(text)
	n := Net{Device: device, Network: o["bridge"], Part: o["tag"], Unplugged: o["link_down"] == "1"}
	where := fmt.Sprintf("NIC %d: ", len(d.Nets))
	for _, model := range []string{"virtio", "e1000", "e1000e", "rtl8139", "vmxnet3", "model"} {
		if mac, ok := o[model]; ok && model != "model" {
			n.MAC = normalizeMAC(mac)
			n.Foreign = model != "virtio"
		}
	}
	if o["macaddr"] != "" {
		n.MAC = normalizeMAC(o["macaddr"])
	}
	for key, to := range map[string]*int{"mtu": &n.MTU, "queues": &n.Queues, "tag": &n.VLAN} {
		if o[key] == "" {
			continue
		}
		v, err := strconv.ParseUint(o[key], 10, 31)
		if err != nil || key == "tag" && v > maxVLAN {
			return fmt.Errorf("%w: %s%s=%q", ErrDescription, where, key, short(o[key]))
		}
		*to = int(v)
	}
	if n.MTU == 1 { // means: use the bridge's MTU
		n.MTU = 0
	}
	if n.Network == "" {
		n.Network, n.NotBridged = "user", "it is not attached to a bridge"
	}
	if v := o["trunks"]; v != "" {
		d.notef(where+"trunks="+v, needsTrunk)
	}
	for _, host := range []string{"firewall", "rate"} {
		if v := o[host]; v != "" && v != "0" {
			d.notef(where+host+"="+v, "set it on the host's bridge")
		}
	}
	d.Nets = append(d.Nets, n)
	return nil
}
