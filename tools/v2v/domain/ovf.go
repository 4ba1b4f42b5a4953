package domain

import (
	"cmp"
	"fmt"
	"math/bits"
	"slices"
	"strconv"
	"strings"
)

// ovf holds the state for converting an OVF descriptor (DMTF DSP0243) to a Domain. The early OVF form is also accepted,
// which VMware wrote in 2008 and oVirt still does. In it, all sections are named Section and all VMs Content, and an
// attribute gives their type.
type ovf struct {
	*Domain
	files      map[string]*element // references, by id
	disks      map[string]*element // by id
	inFile     map[string]*element // the same, by file reference
	properties map[string]string   // deployment properties, with their defaults
	buses      map[string]bus      // controllers, by instance ID
	slots      []diskSlot          // parallel to Domain.Disks
}

// bus is a disk controller.
type bus struct {
	kind   string // its resource type
	vmware string // scsi, sata, nvme or ide
	number int
}

// diskSlot is where a disk is attached.
type diskSlot struct {
	bus
	unit int
	id   string // the disk's instance ID
}

// normalizeLegacy renames the sections and VMs of the early OVF form to their current element names.
func normalizeLegacy(e *element) {
	if e.name == "Section" || e.name == "Content" {
		kind := e.attr("type")
		if name, ok := strings.CutSuffix(kind[strings.Index(kind, ":")+1:], "_Type"); ok {
			e.name = name
		}
	}
	for _, c := range e.inner {
		normalizeLegacy(c)
	}
}

// sections returns the children of that kind, and ignores their boilerplate.
func sections(e *element, kind string) []*element {
	found := e.all(kind)
	for _, s := range found {
		s.skip("Info", "type", "required", "class", "instance")
	}
	return found
}

// systems returns the VMs in a descriptor, at any depth.
func systems(e *element) (found []*element) {
	found = sections(e, "VirtualSystem")
	for _, c := range sections(e, "VirtualSystemCollection") {
		c.skip("id", "Name", "EulaSection", "AnnotationSection", "ProductSection", "ResourceAllocationSection")
		found = append(found, systems(c)...)
	}
	return found
}

// systemNames returns a function that gives the name by which users select a VM: its Name if that is unique, or else
// its id.
func systemNames(all []*element) func(*element) string {
	times := map[string]int{}
	for _, e := range all {
		times[e.child("Name").text()]++
	}
	return func(e *element) string {
		if name := e.child("Name").text(); name != "" && times[name] == 1 {
			return name
		}
		return cmp.Or(e.attr("id"), e.child("Name").text())
	}
}

func (d *Domain) readOVF(root *element, opt Options) error {
	normalizeLegacy(root)
	root.skip("version", "lang", "buildId", "schemaLocation", "Strings", "NetworkSection")
	all := systems(root)
	systemName := systemNames(all)
	system, err := choose(all, opt.Machine, systemName)
	if err != nil {
		return err
	}
	for _, other := range all {
		if other != system {
			other.ignore()
			d.notef("VM "+strconv.Quote(systemName(other)), "each VM is imported separately")
		}
	}
	d.Name = cmp.Or(system.child("Name").text(), system.attr("id"))
	o := &ovf{Domain: d, files: map[string]*element{}, disks: map[string]*element{}, inFile: map[string]*element{}, properties: map[string]string{}, buses: map[string]bus{}}
	for _, f := range root.child("References").all("File") {
		o.files[f.attr("id")] = f
		f.visited = false // until a disk refers to it
	}
	for _, part := range []*element{root, system} {
		for _, s := range sections(part, "DiskSection") {
			for _, k := range s.all("Disk") {
				o.disks[k.attr("diskId")] = k
				if f := k.attr("fileRef"); f != "" && o.inFile[f] == nil {
					o.inFile[f] = k
				}
				k.visited = false // until a device refers to it
			}
		}
		o.readProperties(part)
		for _, name := range []string{"NetworkSection", "EulaSection", "AnnotationSection", "OperatingSystemSection"} {
			for _, s := range sections(part, name) {
				if name == "OperatingSystemSection" {
					if err := o.system(s); err != nil {
						return err
					}
				}
				s.ignore()
			}
		}
	}
	o.setSystem(system.child("Machine").attr("OSType"))
	o.LocalTime = o.System == Windows
	size, err := o.configuration(root, opt.Configuration)
	if err != nil {
		return err
	}
	for _, h := range sections(system, "VirtualHardwareSection") {
		if err := o.hardware(h, size); err != nil {
			return err
		}
	}
	if err := o.virtualBox(system.child("Machine")); err != nil {
		return err
	}
	o.cloud(system)
	o.oVirt(system)
	o.sortDisks(system)
	for _, f := range o.files {
		f.skip("size", "id", "description", "compression", "chunkSize")
	}
	d.noteUnread("", root, ovfReasons)
	return nil
}

var ovfReasons = map[string]string{
	"Disk":           "this disk is not attached to the VM",
	"File":           "no disk of the VM uses this file",
	"StartupSection": "see `pollux guest start-after`",
	"parentRef":      "the image must be self-contained, or the import fails",
}

// system reads the guest OS type, and rejects those for other CPU architectures.
func (o *ovf) system(e *element) error {
	for _, name := range []string{e.attr("osType"), e.child("OSType").text(), e.child("Description").text()} {
		n := strings.ToLower(name)
		o.setSystem(n)
		if strings.HasPrefix(n, "arm") || strings.Contains(n, "arm64") || strings.Contains(n, "aarch64") {
			return checkArch("arm64")
		}
	}
	return nil
}

// readProperties reads the deployment properties, which can include a disk's size. A VM that declares any reads them
// from its hypervisor at boot.
func (o *ovf) readProperties(part *element) {
	for _, s := range sections(part, "ProductSection") {
		var names []string
		for _, p := range s.all("Property") {
			key, value := p.attr("key"), p.attr("value")
			o.properties[key] = value
			names = append(names, key)
		}
		s.ignore()
		if len(names) > 0 {
			o.notef("properties "+strings.Join(names, ", "), propertiesNote)
		}
	}
}

const propertiesNote = "these settings are not passed to the guest: configure them inside the guest, or on the source hypervisor"

// configuration returns the selected deployment option, and adds a note for each of the others.
func (o *ovf) configuration(root *element, wanted string) (string, error) {
	var names []string
	chosen := wanted
	for _, s := range sections(root, "DeploymentOptionSection") {
		for _, c := range s.all("Configuration") {
			id := c.attr("id")
			names = append(names, id)
			if wanted == "" && (chosen == "" || oneOf(c.attr("default"), "true", "1")) {
				chosen = id // the first, unless another is marked as the default
			}
			c.ignore()
		}
	}
	if wanted != "" && !slices.Contains(names, wanted) {
		return "", fmt.Errorf("%w: configuration %q not found; available: %s", ErrDescription, wanted, short(fmt.Sprintf("%q", names)))
	}
	for _, n := range names {
		if n != chosen {
			o.notef("configuration "+strconv.Quote(n), "the configuration %q is used; select another with --configuration", short(chosen))
		}
	}
	return chosen, nil
}

// items returns the devices of a configuration, without the items that only give the bounds of a range. Among items
// with the same instance ID the last wins, which is how a configuration overrides a common device.
func items(hardware *element, configuration string) (chosen []*element) {
	at := map[string]int{}
	for _, i := range hardware.all("Item", "StorageItem", "EthernetPortItem") {
		in, bound := strings.Fields(i.attr("configuration")), i.attr("bound")
		if len(in) > 0 && !slices.Contains(in, configuration) || !oneOf(bound, "", "normal") {
			i.ignore()
			continue
		}
		id := instance(i)
		if old, again := at[id]; again && id != "" && chosen[old].child("ResourceType").text() == i.child("ResourceType").text() && (len(in) > 0 || chosen[old].attr("configuration") != "") {
			chosen[old].ignore()
			chosen[old] = i
			continue
		}
		at[id] = len(chosen)
		chosen = append(chosen, i)
	}
	return chosen
}

// instance returns an item's instance ID, by which other items refer to it.
func instance(i *element) string {
	return cmp.Or(i.child("InstanceID").text(), i.child("InstanceId").text())
}

// number parses an optional number. It returns 0 if the number is missing or invalid.
func number(e *element) int {
	n, err := strconv.Atoi(e.text())
	if err != nil {
		return 0
	}
	return n
}

// ovfUnit parses a programmatic unit (DSP0004, annex C), such as "byte * 2^20", or a unit name from older tools.
func ovfUnit(s string) (uint64, error) {
	compact := strings.ToLower(strings.ReplaceAll(s, " ", ""))
	if unit, ok := map[string]uint64{"byte": 1, "bytes": 1, "b": 1, "kilobytes": 1 << 10, "kb": 1 << 10, "kib": 1 << 10, "megabytes": 1 << 20, "mb": 1 << 20, "mib": 1 << 20,
		"gigabytes": 1 << 30, "gb": 1 << 30, "gib": 1 << 30, "terabytes": 1 << 40, "tb": 1 << 40, "tib": 1 << 40}[compact]; ok {
		return unit, nil
	}
	unit := uint64(1)
	factors, ok := strings.CutPrefix(compact, "byte*")
	for f := range strings.SplitSeq(factors, "*") {
		base, power, _ := strings.Cut(f, "^")
		b, errBase := strconv.ParseUint(base, 10, 62)
		p, errPower := strconv.ParseUint(cmp.Or(power, "1"), 10, 6)
		ok = ok && errBase == nil && errPower == nil && b > 0
		for ; ok && p > 0; p-- {
			var high uint64
			high, unit = bits.Mul64(unit, b)
			ok = high == 0 && unit < 1<<62
		}
	}
	if !ok {
		return 0, fmt.Errorf("%w: unknown size unit %q", ErrDescription, short(s))
	}
	return unit, nil
}

// capacity returns a disk's size in bytes. The declared value is in bytes unless it has a unit.
func (o *ovf) capacity(k *element) (uint64, error) {
	unit := uint64(1)
	if u := k.attr("capacityAllocationUnits"); u != "" {
		var err error
		if unit, err = ovfUnit(u); err != nil {
			return 0, err
		}
	}
	text := k.attr("capacity")
	if property, ok := strings.CutPrefix(text, "${"); ok {
		text = o.properties[strings.TrimSuffix(property, "}")]
	}
	n, err := strconv.ParseUint(text, 10, 63)
	if err != nil {
		return 0, fmt.Errorf("%w: disk %q has the invalid capacity %q", ErrDescription, short(k.attr("diskId")), short(k.attr("capacity")))
	}
	return quantity(n, unit)
}
