package domain

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"
)

// readLibvirt reads a domain XML (https://libvirt.org/formatdomain.html). It adopts name, memory, vcpu, cpu mode, os
// (direct kernel boot or UEFI), on_crash, disks and interfaces. Anything else that affects the guest is noted in Left.
func (d *Domain) readLibvirt(root *element) error {
	d.setSystem(root.child("metadata").child("libosinfo").child("os").attr("id"))
	root.skip("id", "title", "description", "metadata", "seclabel")
	switch t := root.attr("type"); {
	case oneOf(t, "lxc", "openvz", "vz") || root.child("os").child("type").text() == "exe":
		return fmt.Errorf("%w: it describes a container, not a VM", ErrDescription)
	case !oneOf(t, "kvm", "qemu", "hvf", ""):
		d.notef("type="+strconv.Quote(t), "the VM comes from another hypervisor: device features that it expects may be missing")
	}
	d.Name = root.child("name").text()
	for _, read := range []func(*element) error{d.libvirtMemory, d.libvirtCPUs, d.libvirtOS, d.libvirtDisks, d.libvirtInterfaces} {
		if err := read(root); err != nil {
			return err
		}
	}
	d.libvirtBehavior(root)
	d.libvirtIdentity(root)
	d.libvirtDevices(root.child("devices"))
	d.noteUnread("", root, libvirtReasons)
	return nil
}

// libvirtReasons gives the notes for unsupported elements and attributes that need more than the default reason.
var libvirtReasons = map[string]string{
	"sysinfo":        "a guest can read only its identity from the hypervisor",
	"oemStrings":     "not passed to the guest: put this systemd or cloud-init data on its disk",
	"genid":          "the guest gets a new VM generation ID",
	"graphics":       plainScreen,
	"video":          plainScreen,
	"hostdev":        "device passthrough is not supported, because it prevents failover",
	"redirdev":       "USB passthrough is not supported",
	"filesystem":     "shared folders are not supported: the guest cannot mount this one",
	"backingStore":   "the image must be self-contained, or the import fails",
	"encryption":     "the image must be unencrypted, or the import fails",
	"iotune":         "per-disk I/O limits are not supported",
	"wwn":            "only a disk's serial number can be set",
	"vendor":         "only a disk's serial number can be set",
	"product":        "only a disk's serial number can be set",
	"mirror":         "a block copy job is running on the source VM: wait for it to finish",
	"filterref":      "set it on the host's bridge",
	"bandwidth":      "set it on the host's bridge",
	"port":           "set it on the host's bridge",
	"portForward":    "set it on the host",
	"iothreads":      "managed automatically by Pollux",
	"maxMemory":      "managed automatically by Pollux",
	"memoryBacking":  "managed automatically by Pollux",
	"resource":       "managed automatically by Pollux",
	"memtune":        "managed automatically by Pollux",
	"cputune":        "managed automatically by Pollux",
	"numatune":       "each host chooses a NUMA node with room for the guest, or interleaves its memory",
	"blkiotune":      "managed automatically by Pollux",
	"commandline":    "QEMU-specific options: check whether the guest depends on them",
	"override":       "QEMU-specific options: check whether the guest depends on them",
	"launchSecurity": "the guest's memory is not encrypted",
}

// libvirtMemory reads the memory size. As in libvirt, the sum of the NUMA cells takes precedence if there are any.
func (d *Domain) libvirtMemory(root *element) error {
	memory := root.child("memory")
	memory.skip("dumpCore")
	if memory != nil {
		size, err := libvirtSize(memory)
		if err != nil {
			return err
		}
		if d.MemoryBytes = size; size < MinMemory && memory.attr("unit") == "" {
			return fmt.Errorf("%w: <memory>%s</memory> is a number of KiB: did you mean <memory unit='MiB'>?", ErrDescription, short(memory.text()))
		}
	}
	cells, err := libvirtCells(root.child("cpu").child("numa"))
	if err != nil {
		return err
	}
	modules := uint64(0)
	for _, m := range root.child("devices").all("memory") {
		if m.attr("model") != "dimm" {
			m.visited = false
			continue
		}
		size, err := libvirtSize(m.child("target").child("size"))
		if err != nil {
			return err
		}
		modules += size
		m.ignore()
	}
	if sum := cells + modules; cells > 0 && sum != d.MemoryBytes {
		if memory != nil {
			d.notef("<memory>"+short(memory.text()), "its NUMA cells and memory modules total %d MiB, which is the source VM's actual memory", sum>>20)
		}
		d.MemoryBytes = sum
	}
	if c := root.child("currentMemory"); c != nil {
		size, err := libvirtSize(c)
		if err != nil {
			return err
		}
		if size != d.MemoryBytes {
			d.notef("<currentMemory>", "the guest gets its full memory; reclaim some with `pollux guest balloon`")
		}
	}
	return nil
}

// libvirtCells returns the total memory of the NUMA cells.
func libvirtCells(numa *element) (sum uint64, err error) {
	for _, c := range numa.all("cell") {
		n, err := strconv.ParseUint(c.attr("memory"), 10, 64)
		if err != nil {
			return 0, fmt.Errorf("%w: <cell memory=%q>: not a size", ErrDescription, short(c.attr("memory")))
		}
		size, err := libvirtUnits(n, c.attr("unit"))
		if err != nil {
			return 0, err
		}
		if sum, err = quantity(sum+size, 1); err != nil {
			return 0, err
		}
	}
	return sum, nil
}

// libvirtSize reads a scaled integer: KiB unless a unit is given.
func libvirtSize(e *element) (uint64, error) {
	n, err := strconv.ParseUint(e.text(), 10, 64)
	if err != nil {
		return 0, fmt.Errorf("%w: invalid size %q", ErrDescription, short(e.text()))
	}
	return libvirtUnits(n, e.attr("unit"))
}

func libvirtUnits(n uint64, name string) (uint64, error) {
	units := map[string]uint64{"": 1 << 10, "b": 1, "bytes": 1, "k": 1 << 10, "kib": 1 << 10, "kb": 1e3, "m": 1 << 20, "mib": 1 << 20,
		"mb": 1e6, "g": 1 << 30, "gib": 1 << 30, "gb": 1e9, "t": 1 << 40, "tib": 1 << 40, "tb": 1e12, "p": 1 << 50, "pib": 1 << 50, "pb": 1e15}
	unit, ok := units[strings.ToLower(name)]
	if !ok {
		return 0, fmt.Errorf("%w: unknown size unit %q", ErrDescription, short(name))
	}
	return quantity(n, unit)
}

func (d *Domain) libvirtCPUs(root *element) error {
	if e := root.child("vcpu"); e != nil {
		e.skip("placement", "cpuset")
		n, err := strconv.Atoi(e.text())
		if err != nil {
			return fmt.Errorf("%w: <vcpu>%s</vcpu> is not a number", ErrDescription, short(e.text()))
		}
		d.CPUs = n
		if c := e.attr("current"); c != "" && c != e.text() {
			d.notef("<vcpu current="+strconv.Quote(c)+">", "vCPU hot-plug is not supported: the guest gets all %d", n)
		}
	}
	root.skip("vcpus")
	e := root.child("cpu")
	if e == nil {
		return nil
	}
	e.skip("match", "check", "migratable", "cache", "maxphysaddr", "vendor", "numa")
	model := e.child("model")
	model.skip("fallback", "vendor_id")
	switch mode := e.attr("mode"); mode {
	case "host-passthrough", "maximum":
		d.CPU = "host"
		d.notef("<cpu mode="+strconv.Quote(mode)+">", hostCPUNote)
	case "host-model", "":
		d.CPU = "pair"
	default:
		d.CPU = "pair"
		d.notef(fmt.Sprintf("<cpu mode=%q> %s", mode, model.text()), "the guest gets the CPU features common to its hosts (--cpu pair)")
	}
	if t := e.child("topology"); t != nil {
		threads, sockets, dies, clusters := t.attr("threads"), t.attr("sockets"), t.attr("dies"), t.attr("clusters")
		t.attr("cores")
		for _, n := range []string{threads, sockets, dies, clusters} {
			if n != "1" && n != "" {
				d.notef("<cpu>: <topology>", "the guest sees one socket with one core per vCPU")
				break
			}
		}
	}
	d.libvirtFeatures(e.all("feature"))
	return nil
}

const (
	utcClock    = "the guest's hardware clock uses UTC"
	zoneClock   = "the guest's hardware clock uses the host's local time: set this time zone on each host (timedatectl set-timezone)"
	hostCPUNote = "imported as --cpu host: the replica's host needs all CPU features of the host where the guest starts; --cpu pair uses the common features"
	nested      = "nested virtualization is not supported: Hyper-V, Credential Guard and WSL 2 will not start"
)

// libvirtFeatures adds a single note for all individual CPU features.
func (d *Domain) libvirtFeatures(features []*element) {
	var names []string
	nestedVirt := false
	for _, f := range features {
		name, policy := f.attr("name"), f.attr("policy")
		names = append(names, name)
		nestedVirt = nestedVirt || oneOf(name, "vmx", "svm") && !oneOf(policy, "disable", "forbid")
	}
	if nestedVirt {
		d.notef("<cpu>: virtualization", "%s", nested)
	}
	if len(names) > 0 {
		d.notef("<cpu>: <feature> "+strings.Join(names, ", "), "the guest gets the CPU features common to its hosts")
	}
}

// x86 lists the supported CPU architectures, as libvirt and others name them.
var x86 = []string{"", "x86_64", "amd64", "x86", "i686", "i586", "i486", "i386"}

// checkArch returns an error for an architecture that guests cannot run.
func checkArch(arch string) error {
	if !oneOf(arch, x86...) {
		return fmt.Errorf("%w: unsupported architecture %q: guests must be x86-64", ErrDescription, short(arch))
	}
	return nil
}

func (d *Domain) libvirtOS(root *element) error {
	e := root.child("os")
	kind := e.child("type")
	kind.skip("machine")
	if err := checkArch(kind.attr("arch")); err != nil {
		return err
	}
	e.skip("bootmenu")
	loader := e.child("loader")
	loader.skip("readonly", "format", "stateless")
	name := strings.ToUpper(loader.text())
	if e.attr("firmware") == "efi" || loader.attr("type") == "pflash" || strings.Contains(name, "OVMF") || strings.Contains(name, "EDK2") {
		d.Firmware = true
	}
	d.libvirtSecureBoot(e)
	if n := e.child("nvram"); n != nil {
		n.skip("template", "templateFormat", "format", "type", "source")
		if n.text() != "" {
			d.notef("<nvram>"+n.text(), "the guest starts with empty UEFI variables and boots EFI/BOOT/BOOTX64.EFI. If that is missing, copy this file to the guest's directory as vars.raw before starting it")
		}
	}
	if k := e.child("kernel").text(); k != "" {
		d.Kernel, d.Initrd, d.Cmdline = k, e.child("initrd").text(), e.child("cmdline").text()
		d.Firmware = false
	}
	if boot := e.all("boot"); len(boot) > 0 && d.Kernel == "" {
		for _, b := range boot {
			b.attr("dev")
		}
		if first := boot[0].attr("dev"); first != "hd" {
			d.notef("<boot dev="+strconv.Quote(first)+">", "the guest boots from its disks")
		}
	}
	return nil
}

// libvirtBehavior reads the VM's lifecycle actions, clock and power management.
func (d *Domain) libvirtBehavior(root *element) {
	if is := root.child("on_reboot").text(); !oneOf(is, "restart", "") {
		d.notef("<on_reboot>"+is, "a reset always reboots the guest")
	}
	if is := root.child("on_poweroff").text(); is == "restart" {
		d.OnPoweroff = is
	} else if !oneOf(is, "destroy", "") {
		d.notef("<on_poweroff>"+is, "a guest that powers off is stopped")
	}
	crash := root.child("on_crash").text()
	d.OnPanic = map[string]string{"restart": "restart", "destroy": "stop", "preserve": "keep", "coredump-destroy": "keep", "coredump-restart": "restart"}[crash]
	if strings.HasPrefix(crash, "coredump") {
		d.notef("<on_crash>"+crash, "no dump is written automatically; use --on-panic keep and `pollux guest dump`")
	}
	clock := root.child("clock")
	clock.skip("timer", "start")
	d.libvirtClock(clock.attr("offset"), clock.attr("adjustment"), clock.attr("basis"), clock.attr("timezone"))
	for _, f := range root.child("features").all("acpi", "apic", "pae", "vmport", "smm", "hap", "vmcoreinfo") {
		f.ignore()
	}
	power := root.child("pm")
	for _, name := range []string{"suspend-to-mem", "suspend-to-disk"} {
		if s := power.child(name); s.attr("enabled") == "yes" {
			d.notef("<pm>: <"+name+">", "sleep states are not supported with replication")
		}
	}
}

// libvirtClock reads the RTC settings.
func (d *Domain) libvirtClock(offset, adjustment, basis, zone string) {
	switch offset {
	case "", "utc":
	case "localtime":
		d.LocalTime = true
	case "timezone":
		d.LocalTime = true
		d.notef(fmt.Sprintf("<clock offset=%q timezone=%q>", offset, zone), zoneClock)
	case "variable":
		d.LocalTime = basis == "localtime"
		seconds, err := strconv.ParseInt(cmp.Or(adjustment, "0"), 10, 32)
		if err != nil {
			d.notef("<clock adjustment="+strconv.Quote(adjustment)+">", "not a number of seconds: the clock is not adjusted")
		}
		d.ClockOffset = int32(seconds)
	default:
		d.notef("<clock offset="+strconv.Quote(offset)+">", utcClock)
	}
}
