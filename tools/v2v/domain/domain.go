// Package domain reads how other hypervisors describe a virtual machine: libvirt's domain XML, OVF as VMware, VirtualBox and oVirt write
// it, VMware's .vmx and Proxmox's configuration. It says what of it Pollux takes over, and what will be different. Descriptions come from
// strangers: nothing in here opens a file or follows a reference.
package domain

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/pollux-ha/pollux/internal/textfile"
)

// Domain is what Pollux takes from a description.
type Domain struct {
	Name        string
	System      string // Windows, Linux, or empty: not known
	MemoryBytes uint64
	CPUs        int
	// LegacyVirtio says that the system's name or its device models suggest a kernel without virtio 1.0.
	LegacyVirtio bool
	// CPU is a model's name as `pollux guest create --cpu` takes it; empty: the default.
	CPU string
	// Firmware says that the machine boots from its disk through UEFI. Otherwise Kernel is set, or the
	// description asks for a BIOS, which Left says.
	Firmware                bool
	Kernel, Initrd, Cmdline string
	Disks                   []Disk // in the order in which the guest sees them: the firmware tries the first one first
	Nets                    []Net
	OnPanic                 string // restart, stop, keep, or empty
	OnPoweroff              string // restart, or empty
	// SecureBoot and TPM say that the machine has them. What is in its TPM does not come along.
	SecureBoot, TPM bool
	// LocalTime says that the hardware clock shows the time of the host's time zone, and not UTC. Where nothing is said of the clock it does for
	// Windows, which takes it for granted. ClockOffset is what it shows beyond that, in seconds.
	LocalTime   bool
	ClockOffset int32
	// UUID is the machine's, in the form in which software in it shows it. SMBIOS has what else the machine says of itself, by the names of
	// pollux guest create --smbios.
	UUID   string
	SMBIOS map[string]string

	// Left is what is in the description and not in the guest, or is different there.
	Left []Left

	more int // what Left has no room for
}

// Disk is one disk.
type Disk struct {
	// Name is how the description calls it: vda, scsi0:1, "Hard disk 2".
	Name string
	// Source is the image: a path, or the name of a file in the archive. Without one the disk is empty, or Elsewhere says where it is.
	Source string
	// Elsewhere says why the image can't be read from here, or may not be where Source says, and how to get it.
	Elsewhere string
	// Packed says that the image comes with the description, and lies in its folder: so it is with formats in which strangers give machines away.
	Packed   bool
	Format   string // as the description has it, in qemu's names; empty: not said
	ReadOnly bool
	Serial   string
	// SizeBytes is what the description says of its size; 0: nothing.
	SizeBytes uint64
	// LogicalBlock and PhysicalBlock are the sizes of its blocks in bytes; 0: not said.
	LogicalBlock, PhysicalBlock uint32
	// Device is the name that Linux has for it at home, where that is known: sda.
	Device string
	// Boots says that the machine boots from it.
	Boots bool
	// Foreign says that it is not a virtio-blk disk.
	Foreign bool
}

// Net is one network card.
type Net struct {
	MAC     string // empty: not said
	Network string // the bridge, network or connection that it hangs on
	// Part is the part of that network: a port group, or the number of a VLAN.
	Part string
	// VLAN is the tag that the source host adds to its frames; 0: none, or the description does not say.
	VLAN int
	// Apart says why the card hangs on no bridge and no network, but on something else that Network names. Such a card is taken only where
	// somebody says which bridge that is here.
	Apart string
	// Unplugged says that its cable is out.
	Unplugged bool
	Queues    int // 0: not said
	MTU       int // 0: not said
	// Device is the name that Linux has for it at home, where that is known: ens192.
	Device string
	// Foreign says that it is not a virtio NIC.
	Foreign bool
}

// Left is one thing that was left out, or is different.
type Left struct {
	What string `json:"what"` // the element, with what tells it from others of its kind
	Why  string `json:"why"`
	// Action says that the user has to do something about it.
	Action bool `json:"action,omitempty"`
	// TPM marks the note about the VM's TPM.
	TPM bool `json:"-"`
}

// ErrDescription says that a description can't be understood.
var ErrDescription = errors.New("invalid VM definition")

// ErrNotShutDown says that the description is of a running or suspended VM, whose disks lack what is in its memory.
var ErrNotShutDown = errors.New("the source VM was not shut down")

var errSuspended = fmt.Errorf("%w: it is suspended. Resume it and shut it down", ErrNotShutDown)

const (
	maxCPUs    = 1 << 16 // what can be a count at all; the guest's own limit is lower
	maxDevices = 256
	maxLeft    = 200
	maxText    = 300 // bytes of a description's own words in Left
)

// maxBytes bounds a description.
const maxBytes = 4 << 20

// BIOSBoot is what Left says of a machine that boots through a BIOS.
const BIOSBoot = "BIOS boot"

// BootOrder is what Left says of a disk that has become the first.
const BootOrder = "boot order"

// LeastMemory is the least that can be meant as a machine's memory, in bytes.
const LeastMemory = 1 << 20

// Read reads a description, up to its bound.
func Read(r io.Reader) ([]byte, error) {
	b, err := textfile.Read(r, maxBytes)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrDescription, err)
	}
	return b, nil
}

// Options say which machine is meant where a description has several.
type Options struct {
	Machine       string // its name
	Configuration string // the name of one of the sizes that an OVF offers; empty: the default one
	// MemoryBytes is what the machine has where the description does not say it.
	MemoryBytes uint64
	// System is Windows where that is known to run in the machine, whatever the description says.
	System string
}

// Parse reads a description of any kind.
func Parse(b []byte, o Options) (*Domain, error) {
	text, guessed, err := decode(b)
	if err != nil {
		return nil, err
	}
	d := &Domain{CPUs: 1, System: o.System}
	if guessed != "" {
		d.leave("text encoding", "not UTF-8, and no encoding is declared: read as %s; check names with non-ASCII characters", guessed)
	}
	switch text = bytes.TrimSpace(text); {
	case len(text) == 0:
		return nil, fmt.Errorf("%w: it is empty", ErrDescription)
	case text[0] == '<':
		err = d.readXML(text, o)
	case isVMX(text):
		err = d.readVMX(text)
	case isProxmox(text):
		err = d.readProxmox(text)
	default:
		return nil, fmt.Errorf("%w: not a libvirt domain XML, OVF, OVA, .vmx or Proxmox VM configuration", ErrDescription)
	}
	if err == nil {
		d.MemoryBytes = cmp.Or(d.MemoryBytes, o.MemoryBytes)
		err = d.check()
	}
	if err != nil {
		return nil, err
	}
	d.tellChanges()
	if d.more > 0 {
		d.Left = append(d.Left, Left{What: fmt.Sprintf("%d more items", d.more), Why: unknown})
	}
	return d, nil
}

// ParseOVF reads an OVF description of one machine.
func ParseOVF(b []byte) (*Domain, error) { return Parse(b, Options{}) }

// readXML finds the machine that is meant, whatever stands around it.
func (d *Domain) readXML(text []byte, o Options) error {
	top, err := parseXML(text)
	if err != nil {
		return err
	}
	var domains []*element
	for _, e := range top {
		switch e.name {
		case "Envelope":
			if len(top) > 1 {
				return fmt.Errorf("%w: the file contains %d documents: put each in a separate file", ErrDescription, len(top))
			}
			return d.readOVF(e, o)
		case "domain":
			domains = append(domains, e)
		case "domstatus", "domains": // what libvirt keeps of a running machine; several that a script has collected
			domains = append(domains, e.all("domain")...)
		default:
			if how, ok := foreign[e.name]; ok {
				return fmt.Errorf("%w: %s", ErrDescription, how)
			}
			return fmt.Errorf("%w: the root element is <%s>; expected <domain> (libvirt) or <Envelope> (OVF)", ErrDescription, e.name)
		}
	}
	e, err := choose(domains, o.Machine, func(e *element) string { return e.child("name").text() })
	if err != nil {
		return err
	}
	return d.readLibvirt(e)
}

// foreign says how to go on with the descriptions that this package does not read, by their root.
var foreign = map[string]string{
	"VirtualBox":     "this is a native VirtualBox file: export the VM (VBoxManage export NAME -o NAME.ova) and import the OVA",
	"configuration":  "this is a legacy Hyper-V file, which is not supported: import the disks with `pollux disk import`, then use `pollux guest create`",
	"domainsnapshot": "this is a libvirt snapshot: import the VM itself (virsh dumpxml --inactive NAME)",
	"network":        "this is a libvirt network, not a VM (virsh dumpxml --inactive NAME)",
	"pool":           "this is a libvirt storage pool, not a VM (virsh dumpxml --inactive NAME)",
	"volume":         "this is a libvirt volume, not a VM (virsh dumpxml --inactive NAME)",
}

// choose finds the machine that is meant among several.
func choose(all []*element, wanted string, name func(*element) string) (*element, error) {
	var names []string
	for _, e := range all {
		names = append(names, name(e))
	}
	i := slices.Index(names, wanted)
	switch {
	case len(all) == 0:
		return nil, fmt.Errorf("%w: it contains no VM", ErrDescription)
	case len(all) > 1 && (wanted == "" || i >= 0) && slices.Contains(names[max(i, 0)+1:], names[max(i, 0)]):
		return nil, fmt.Errorf("%w: it contains several VMs named %q: put each in a separate file (with virt-install: --print-xml 2)", ErrDescription, short(names[max(i, 0)]))
	case wanted != "" && i >= 0:
		return all[i], nil
	case wanted != "":
		return nil, fmt.Errorf("%w: VM %q not found; it contains %s", ErrDescription, wanted, short(fmt.Sprintf("%q", names)))
	case len(all) > 1:
		return nil, fmt.Errorf("%w: it contains %d VMs: select one with --machine: %s", ErrDescription, len(all), short(fmt.Sprintf("%q", names)))
	}
	return all[0], nil
}

func (d *Domain) leave(what, why string, a ...any) {
	d.note(Left{What: what, Why: fmt.Sprintf(why, a...)})
}

func (d *Domain) note(l Left) {
	if len(d.Left) == maxLeft {
		d.more++
		return
	}
	l.What = short(l.What)
	d.Left = append(d.Left, l)
}

// short bounds what a description says of itself. The cut never leaves half a character.
func short(s string) string {
	if len(s) > maxText {
		s = strings.ToValidUTF8(s[:maxText], "") + "…"
	}
	return s
}

// check looks at what every description must have, and brings it into the form in which a guest has it.
func (d *Domain) check() error {
	switch {
	case d.MemoryBytes == 0:
		return fmt.Errorf("%w: no memory size: specify it with --memory", ErrDescription)
	case d.MemoryBytes < LeastMemory:
		return fmt.Errorf("%w: it specifies %d bytes of memory: check the unit", ErrDescription, d.MemoryBytes)
	case d.CPUs < 1 || d.CPUs > maxCPUs:
		return fmt.Errorf("%w: it specifies %d vCPUs", ErrDescription, d.CPUs)
	case len(d.Disks) > maxDevices || len(d.Nets) > maxDevices:
		return fmt.Errorf("%w: it has %d disks and %d NICs", ErrDescription, len(d.Disks), len(d.Nets))
	}
	d.nameDisks()
	const unit = 1 << 20 // as QEMU rounds it
	d.MemoryBytes = (d.MemoryBytes + unit - 1) / unit * unit
	if least := uint64(64 << 20); d.Kernel == "" && d.MemoryBytes < least {
		d.leave("memory", "%d MiB is barely enough to boot: check the unit", d.MemoryBytes>>20)
	}
	return nil
}

// nameDisks gives each disk a name that no other one has: people say by it which they mean.
func (d *Domain) nameDisks() {
	taken := map[string]bool{}
	for i := range d.Disks {
		name := d.Disks[i].Name
		if name == "" {
			name = "disk"
		}
		free := name
		for n := 2; taken[free]; n++ {
			free = fmt.Sprintf("%s (%d)", name, n)
		}
		taken[free], d.Disks[i].Name = true, free
	}
}

// quantity multiplies a number by its unit.
func quantity(n, unit uint64) (uint64, error) {
	if unit != 0 && n > (1<<62)/unit {
		return 0, fmt.Errorf("%w: %d x %d bytes is too large", ErrDescription, n, unit)
	}
	return n * unit, nil
}

func oneOf(s string, of ...string) bool {
	return slices.ContainsFunc(of, func(o string) bool { return strings.EqualFold(s, o) })
}

// address brings a MAC address into the form with colons: VirtualBox writes it without any.
func address(s string) string {
	s = strings.ToLower(strings.TrimSpace(s))
	if len(s) == 12 && !strings.ContainsAny(s, ":-.") {
		for i := 10; i > 0; i -= 2 {
			s = s[:i] + ":" + s[i:]
		}
	}
	return strings.ReplaceAll(s, "-", ":")
}
