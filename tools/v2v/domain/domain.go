// Package domain parses the VM definitions of other hypervisors: libvirt's domain XML, OVF from VMware, VirtualBox and
// oVirt, VMware's .vmx, and Proxmox's configuration. It returns the settings that Pollux adopts, and notes on what will
// differ. Definitions are untrusted, so the package never opens a file or follows a reference.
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

// Domain holds the settings that Pollux adopts from a VM definition.
type Domain struct {
	Name        string
	System      string // Windows, Linux, or empty if unknown
	MemoryBytes uint64
	CPUs        int
	// LegacyVirtio is true if the OS name or the device models suggest a kernel without virtio 1.0.
	LegacyVirtio bool
	// CPU is a model name for `pollux guest create --cpu`, or empty for the default.
	CPU string
	// Firmware is true if the VM boots from its disk with UEFI. Otherwise Kernel is set, or the VM uses a BIOS, which
	// Left notes.
	Firmware                bool
	Kernel, Initrd, Cmdline string
	Disks                   []Disk // in the guest's order; the firmware tries the first one first
	Nets                    []Net
	OnPanic                 string // restart, stop, keep, or empty
	OnPoweroff              string // restart, or empty
	// SecureBoot and TPM are true if the VM has these features. The TPM's content is not imported.
	SecureBoot, TPM bool
	// LocalTime is true if the RTC runs in the host's time zone instead of UTC. It defaults to true for Windows, which
	// assumes that. ClockOffset is an additional offset in seconds.
	LocalTime   bool
	ClockOffset int32
	// UUID is the VM's UUID as software in the guest shows it. SMBIOS holds its other SMBIOS strings, keyed as for
	// `pollux guest create --smbios`.
	UUID   string
	SMBIOS map[string]string

	// Left lists what the definition has and the guest will lack or have in another form.
	Left []Left

	omitted int // number of notes beyond maxNotes
}

// Disk is a disk of the VM.
type Disk struct {
	// Name is its name in the definition: vda, scsi0:1, "Hard disk 2".
	Name string
	// Source is the image's path, or its name in the archive. If it is empty, the disk is blank or Elsewhere explains
	// where it is.
	Source string
	// Elsewhere explains why the image cannot be read from this host or may not be at Source, and how to obtain it.
	Elsewhere string
	// Bundled is true if the image ships with the definition and is in its directory, as in the formats in which third
	// parties distribute VMs.
	Bundled  bool
	Format   string // as declared, using QEMU's names; empty if unspecified
	ReadOnly bool
	Serial   string
	// SizeBytes is the declared size, or 0 if unspecified.
	SizeBytes uint64
	// LogicalBlock and PhysicalBlock are its block sizes in bytes, or 0 if unspecified.
	LogicalBlock, PhysicalBlock uint32
	// Device is its Linux device name in the source VM, if known: sda.
	Device string
	// Boots is true if the VM boots from it.
	Boots bool
	// Foreign is true if it is not a virtio-blk disk.
	Foreign bool
}

// Net is a NIC of the VM.
type Net struct {
	MAC     string // empty if unspecified
	Network string // the bridge, network or connection that it is attached to
	// Part is the segment of that network: a port group or a VLAN ID.
	Part string
	// VLAN is the tag that the source host adds to its frames, or 0 if there is none or it is unspecified.
	VLAN int
	// NotBridged explains why the NIC is attached to something other than a bridge or network, which Network then
	// names. Such a NIC is imported only if the user maps it to a bridge.
	NotBridged string
	// Unplugged is true if its link is down.
	Unplugged bool
	Queues    int // 0 if unspecified
	MTU       int // 0 if unspecified
	// Device is its Linux interface name in the source VM, if known: ens192.
	Device string
	// Foreign is true if it is not a virtio NIC.
	Foreign bool
}

// Left is a note about something that is omitted from the guest or differs in it.
type Left struct {
	What string `json:"what"` // the element, with enough detail to identify it
	Why  string `json:"why"`
	// Action is true if the user must act on it.
	Action bool `json:"action,omitempty"`
	// TPM marks the note about the VM's TPM.
	TPM bool `json:"-"`
}

// ErrDescription means that a VM definition cannot be parsed.
var ErrDescription = errors.New("invalid VM definition")

// ErrNotShutDown means that the definition belongs to a running or suspended VM, whose disks lack what is in its
// memory.
var ErrNotShutDown = errors.New("the source VM was not shut down")

var errSuspended = fmt.Errorf("%w: it is suspended. Resume it and shut it down", ErrNotShutDown)

const (
	maxCPUs    = 1 << 16 // a sanity limit; the limit for guests is lower
	maxDevices = 256
	maxNotes   = 200
	maxText    = 300 // bytes of a definition's text quoted in Left
)

// maxBytes limits the size of a definition.
const maxBytes = 4 << 20

// BIOSBoot is the Left.What of the note for a VM that boots with a BIOS.
const BIOSBoot = "BIOS boot"

// BootOrder is the Left.What of the note for a disk that was moved to the first position.
const BootOrder = "boot order"

// MinMemory is the smallest plausible memory size of a VM, in bytes.
const MinMemory = 1 << 20

// Read reads a definition. It returns an error if the definition is too large.
func Read(r io.Reader) ([]byte, error) {
	b, err := textfile.Read(r, maxBytes)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrDescription, err)
	}
	return b, nil
}

// Options selects a VM from a definition that has several, and supplies missing settings.
type Options struct {
	Machine       string // the VM's name
	Configuration string // one of an OVF's deployment options; empty for the default
	// MemoryBytes is the memory size to use if the definition has none.
	MemoryBytes uint64
	// System is Windows if the VM is known to run Windows. It overrides the definition.
	System string
}

// Parse parses a definition in any supported format.
func Parse(b []byte, o Options) (*Domain, error) {
	text, guessed, err := decode(b)
	if err != nil {
		return nil, err
	}
	d := &Domain{CPUs: 1, System: o.System}
	if guessed != "" {
		d.notef("text encoding", "not UTF-8, and no encoding is declared: read as %s; check names with non-ASCII characters", guessed)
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
	d.noteSystemChanges()
	if d.omitted > 0 {
		d.Left = append(d.Left, Left{What: fmt.Sprintf("%d more items", d.omitted), Why: unknown})
	}
	return d, nil
}

// ParseOVF parses the OVF descriptor of a single VM.
func ParseOVF(b []byte) (*Domain, error) { return Parse(b, Options{}) }

// readXML finds and reads the selected VM, whichever element encloses it.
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
		case "domstatus", "domains": // libvirt's state file of a running VM; several VMs collected by a script
			domains = append(domains, e.all("domain")...)
		default:
			if how, ok := unsupportedRoots[e.name]; ok {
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

// unsupportedRoots maps the root elements of unsupported formats to advice for the user.
var unsupportedRoots = map[string]string{
	"VirtualBox":     "this is a native VirtualBox file: export the VM (VBoxManage export NAME -o NAME.ova) and import the OVA",
	"configuration":  "this is a legacy Hyper-V file, which is not supported: import the disks with `pollux disk import`, then use `pollux guest create`",
	"domainsnapshot": "this is a libvirt snapshot: import the VM itself (virsh dumpxml --inactive NAME)",
	"network":        "this is a libvirt network, not a VM (virsh dumpxml --inactive NAME)",
	"pool":           "this is a libvirt storage pool, not a VM (virsh dumpxml --inactive NAME)",
	"volume":         "this is a libvirt volume, not a VM (virsh dumpxml --inactive NAME)",
}

// choose returns the VM named wanted, or the only VM if wanted is empty.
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

func (d *Domain) notef(what, why string, a ...any) {
	d.note(Left{What: what, Why: fmt.Sprintf(why, a...)})
}

func (d *Domain) note(l Left) {
	if len(d.Left) == maxNotes {
		d.omitted++
		return
	}
	l.What = short(l.What)
	d.Left = append(d.Left, l)
}

// short truncates text from a definition to maxText bytes, without splitting a character.
func short(s string) string {
	if len(s) > maxText {
		s = strings.ToValidUTF8(s[:maxText], "") + "…"
	}
	return s
}

// check validates the settings that every definition must have, and normalizes them for a guest.
func (d *Domain) check() error {
	switch {
	case d.MemoryBytes == 0:
		return fmt.Errorf("%w: no memory size: specify it with --memory", ErrDescription)
	case d.MemoryBytes < MinMemory:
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
		d.notef("memory", "%d MiB is barely enough to boot: check the unit", d.MemoryBytes>>20)
	}
	return nil
}

// nameDisks makes the disks' names unique, because users select disks by name.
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

// normalizeMAC converts a MAC address to the form with colons. VirtualBox writes it without separators.
func normalizeMAC(s string) string {
	s = strings.ToLower(strings.TrimSpace(s))
	if len(s) == 12 && !strings.ContainsAny(s, ":-.") {
		for i := 10; i > 0; i -= 2 {
			s = s[:i] + ":" + s[i:]
		}
	}
	return strings.ReplaceAll(s, "-", ":")
}
