package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/vishvananda/netlink"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/names"
	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/tools/sandbox"
	"github.com/pollux-ha/pollux/tools/v2v/devices"
	"github.com/pollux-ha/pollux/tools/v2v/diskimage"
	"github.com/pollux-ha/pollux/tools/v2v/domain"
)

// importPlan describes the guest that an imported VM becomes.
type importPlan struct {
	guessedClock bool // the host's time zone substitutes for the guest's

	spec   raftstate.Spec
	images []sourceDisk // one for each disk of the spec
	// folders has the target directory of each disk that is not written to the guest's own directory.
	folders []string
	// manifest is the path where a file with the images' digests may exist, or empty.
	manifest string
	remarks  []domain.Left
	// virtioWin is the ISO whose drivers are installed on the first disk, or empty.
	virtioWin string
	// convert allows virt-v2v.
	convert bool
	// noSandbox is the reason why no tool can inspect the disks, or nil.
	noSandbox error
	facts     devices.Facts
	choice    devices.Choice
	// adapted is true if choice takes the disks' contents into account.
	adapted      bool
	noBootLoader bool
	// bootErr is the reason why the guest would never boot. A dry run only reports it.
	bootErr error
	// progress receives the progress of each disk's conversion. If it is nil, progress is shown only on a terminal.
	progress func(disk int, done, total int64)
}

// sourceDisk is the source of one of the guest's disks.
type sourceDisk struct {
	name    string // the disk's name in the description
	source  string // image file; empty for a blank disk
	member  string // name of the file within source, if that is an OVA
	format  diskimage.Format
	device  string // device name in the source VM, if known
	foreign bool   // not a virtio disk in the source VM
}

func (m *importPlan) addNote(what, why string, a ...any) {
	m.remarks = append(m.remarks, domain.Left{What: what, Why: fmt.Sprintf(why, a...)})
}

func (m *importPlan) removeNote(what string) {
	m.remarks = slices.DeleteFunc(m.remarks, func(l domain.Left) bool { return l.What == what })
}

// addAction adds a note about something that the user has to do.
func (m *importPlan) addAction(what, why string, a ...any) {
	m.remarks = append(m.remarks, domain.Left{What: what, Why: fmt.Sprintf(why, a...), Action: true})
}

// timeZone is the subject of notes on the hardware clock.
const timeZone = "time zone"

// plan builds a guest's spec from a description, and finds the sources of its disks.
func (o *importer) plan(ctx context.Context, d *domain.Domain, archive string) (*importPlan, error) {
	m := &importPlan{remarks: append([]domain.Left{}, d.Left...)} // not nil, so that JSON has an empty list
	m.spec = raftstate.Spec{MemoryBytes: d.MemoryBytes, CPUs: d.CPUs, Kernel: d.Kernel, Initrd: d.Initrd, Cmdline: d.Cmdline, OnPanic: raftstate.PanicPolicy(d.OnPanic), CPU: raftstate.CPUSpec{Policy: d.CPU, HyperV: d.System == domain.Windows}}
	m.spec.OnPoweroff = raftstate.PoweroffPolicy(d.OnPoweroff)
	o.planIdentity(m, d)
	o.windows = d.System == domain.Windows
	if m.spec.ClockOffset = d.ClockOffset; d.LocalTime {
		m.spec.Clock = raftstate.ClockLocal
	}
	if o.kernel != "" {
		m.spec.Kernel = o.kernel
	}
	if err := putFirst(m, d, o.bootDisk); err != nil {
		return nil, err
	}
	if err := o.planDisks(ctx, m, d.Disks, archive); err != nil {
		return nil, err
	}
	if o.bootDisk == "" {
		m.findBootDisk(ctx, d, o.firmware)
	}
	m.planBoot(ctx, d, o.firmware)
	if err := o.settings.applyTo(&m.spec, o.given); err != nil {
		return nil, err
	}
	if m.guessedClock = m.spec.Clock == raftstate.ClockLocal && m.spec.ClockOffset == 0 && !o.given("clock"); m.guessedClock && o.windows {
		m.addNote(timeZone, "if the import cannot read Windows' time zone, the hardware clock shows the host's local time: give the hosts the guest's zone then")
	}
	m.bootErr = m.checkBoot(ctx, d)
	if err := m.planDrivers(o.virtioWin); err != nil {
		return nil, err
	}
	for i, n := range d.Nets {
		if err := o.planNet(m, i, n); err != nil {
			return nil, fmt.Errorf("NIC %d: %w", i, err)
		}
	}
	if err := o.planDevices(m, d); err != nil {
		return nil, err
	}
	if err := o.settings.table.apply(&m.spec); err != nil {
		return nil, err
	}
	for number := range o.macs {
		if i, err := strconv.Atoi(number); err != nil || i < 0 || i >= len(d.Nets) {
			return nil, usagef("--mac %s: the source VM has %d NICs, numbered from 0", number, len(d.Nets))
		}
	}
	return m, nil
}

// planIdentity copies the source VM's SMBIOS identity to the guest, and applies the flags over it.
func (o *importer) planIdentity(m *importPlan, d *domain.Domain) {
	i := &m.spec.Identity
	for _, name := range slices.Sorted(maps.Keys(d.SMBIOS)) {
		if err := i.Set(name, d.SMBIOS[name]); err != nil {
			m.addNote("identity: "+name+"="+d.SMBIOS[name], "%v: set another value with --smbios", err)
			_ = i.Set(name, "")
		}
	}
	if i.UUID = d.UUID; d.UUID != "" {
		if err := raftstate.CheckUUID(d.UUID); err != nil {
			m.addNote("identity: "+d.UUID, "%v: the guest gets a new UUID", err)
			i.UUID = ""
		}
	}
	for _, t := range o.identity.Fields() {
		if *t.Text != "" {
			_ = i.Set(t.Name, *t.Text) // the flag has been validated
		}
	}
	if i.UUID = cmp.Or(o.identity.UUID, i.UUID); i.UUID == "" {
		m.addNote("identity", "the description has no UUID, so the guest gets a new one; licences may depend on the old one. "+
			"To keep it, pass the values of `dmidecode -t system` in the source VM to --uuid and --smbios")
	}
}

func (o *importer) planDisks(ctx context.Context, m *importPlan, disks []domain.Disk, archive string) error {
	diskNames := make([]string, len(disks))
	for i, k := range disks {
		diskNames[i] = k.Name
	}
	for name := range o.images {
		if !slices.Contains(diskNames, name) {
			return usagef("--image %s: no such disk; the source VM has %s", name, strings.Join(diskNames, ", "))
		}
	}
	for i, k := range disks {
		from := sourceDisk{name: k.Name, source: k.Source, device: k.Device, foreign: k.Foreign}
		file, given := o.images[k.Name]
		var err error
		switch {
		case given:
			from.source = file
		case k.Source == "" && k.Elsewhere != "":
			how := fmt.Sprintf("%s. Then specify it: %s", k.Elsewhere, textfmt.Shell("--image", k.Name+"=FILE"))
			if i == 0 && m.spec.Kernel == "" {
				return fmt.Errorf("the source VM boots from disk %s, which cannot be read from this host: %s", k.Name, how)
			}
			m.addAction("disk "+k.Name, "%s", how)
			continue
		case archive != "" && k.Source != "":
			from.source, from.member = archive, k.Source
		case k.Source != "":
			if from.source, err = findImage(o.folder, k); err != nil {
				return err
			}
			if from.format, err = diskimage.ParseFormat(k.Format); err != nil {
				return fmt.Errorf("disk %s: %w", k.Name, err)
			}
		}
		size := k.SizeBytes
		if from.source != "" {
			options := diskimage.Options{Format: from.format, Member: from.member}
			found, err := diskimage.Inspect(ctx, from.source, options)
			switch {
			case errors.Is(err, diskimage.ErrPacked) && size > 0:
				// The size of a packed image cannot be inspected, but the description has it.
			case err != nil:
				return fmt.Errorf("disk %s: %w", k.Name, err)
			default:
				size, k.PhysicalBlock = found.SizeBytes, cmp.Or(k.PhysicalBlock, found.PhysicalBlock)
			}
			if err := diskimage.CheckLatest(from.source, options); err != nil {
				return fmt.Errorf("disk %s: %s: %w", k.Name, from.source, err)
			}
			for _, n := range found.Notes {
				m.addNote("disk "+k.Name, "%s", n)
			}
		}
		if names.Serial(k.Serial) != nil {
			m.addNote("disk "+k.Name+": serial number "+k.Serial, "a disk serial number is limited to 20 printable ASCII characters without spaces")
			k.Serial = ""
		}
		if len(m.spec.Disks) == raftstate.MaxDisks { // stop before inspecting thousands of disks
			return usagef("the source VM has %d disks, but a guest can have at most %d", len(disks), raftstate.MaxDisks)
		}
		disk := raftstate.DiskSpec{ReadOnly: k.ReadOnly, Serial: k.Serial, LogicalBlock: k.LogicalBlock, PhysicalBlock: cmp.Or(k.PhysicalBlock, k.LogicalBlock, raftstate.SectorBytes)}
		logical, _ := disk.Blocks()
		disk.SizeBytes = (size + uint64(logical) - 1) / uint64(logical) * uint64(logical)
		if err := disk.CheckBlocks(); err != nil {
			return fmt.Errorf("disk %s: %w", k.Name, err)
		}
		m.spec.Disks = append(m.spec.Disks, disk)
		m.images = append(m.images, from)
	}
	if len(m.spec.Disks) == 0 && m.spec.Kernel == "" {
		return errors.New("the source VM has no boot disk; a diskless guest requires --kernel")
	}
	return nil
}

// findImage finds a disk's image file: at the path in the description, or next to the description, where users put
// copied files.
func findImage(folder string, k domain.Disk) (string, error) {
	path, err := diskimage.Find(folder, k.Source)
	if err == nil && k.Bundled && !diskimage.InFolder(folder, path) {
		return "", fmt.Errorf("disk %s: the description refers to %s, outside its own directory, which could expose a host file to the guest. If this is the correct image: %s",
			k.Name, textfmt.Text(path), textfmt.Shell("--image", k.Name+"="+path))
	}
	if !errors.Is(err, fs.ErrNotExist) {
		return path, err
	}
	how := k.Elsewhere
	if how == "" {
		how = "copy it next to the description"
	}
	return "", fmt.Errorf("disk %s: image %s not found at that path or in %s: %s, or specify it: %s", k.Name, textfmt.Text(k.Source), folder, how, textfmt.Shell("--image", k.Name+"=FILE"))
}

// bridge returns the bridge for a NIC. part is true if the mapping names the NIC itself or its port group or VLAN, and
// given if --bridge has a mapping at all.
func (o *importer) bridge(number int, n domain.Net) (bridge string, part, given bool) {
	if b, ok := o.bridges[strconv.Itoa(number)]; ok {
		return b, true, true
	}
	if b, ok := o.bridges[n.Network+"/"+n.Part]; ok && n.Part != "" {
		return b, true, true
	}
	if b, ok := o.bridges[n.Network]; ok {
		return b, false, true
	}
	return n.Network, false, false
}

// checkBridge returns an error if a guest's network is not a bridge on this host. Without a host configuration it
// validates only the name.
func (o *importer) checkBridge(network string) error {
	if o.host != nil {
		network = o.host.Bridge(network)
	}
	// The sandbox has no network.
	if err := names.Interface(network); err != nil || o.host == nil || sandbox.Inside() {
		return err
	}
	l, err := netlink.LinkByName(network)
	if errors.As(err, new(netlink.LinkNotFoundError)) || err == nil && l.Type() != "bridge" {
		return fs.ErrNotExist
	}
	return err
}

func (o *importer) planNet(m *importPlan, number int, n domain.Net) error {
	what := fmt.Sprintf("NIC %d", number)
	name, part, given := o.bridge(number, n)
	_, byNumber := o.bridges[strconv.Itoa(number)]
	switch {
	case n.Unplugged && !byNumber:
		m.addNote(what, "it is disconnected in the source VM, so it is omitted to avoid network conflicts. Use --bridge %d=BRIDGE to import it connected", number)
		return nil
	case n.NotBridged != "" && !given:
		m.addNote(what, "%s. It is omitted; use %s to connect it to a bridge with its MAC address", n.NotBridged, textfmt.Shell("--bridge", n.Network+"=BRIDGE"))
		return nil
	}
	name, vlan, err := o.planVLAN(m, what, n, name, part && !byNumber)
	if err != nil {
		return err
	}
	if err := o.checkBridge(name); err != nil {
		if !o.dryRun && !errors.Is(err, fs.ErrNotExist) {
			return usagef("%w. Map it to a bridge: %s", err, textfmt.Shell("--bridge", n.Network+"=BRIDGE"))
		}
		m.addAction(what+": bridge "+name, "not found on this host: create it, or map it to another bridge: %s", textfmt.Shell("--bridge", n.Network+"=BRIDGE"))
	}
	mac, given := o.macs[strconv.Itoa(number)]
	if !given {
		mac = n.MAC
	}
	nic, err := makeNet(name, mac)
	if err != nil {
		return err
	}
	if mac == "" {
		m.addNote(what+": MAC address", "the description has none, so the NIC gets a new one; licences, DHCP reservations and firewalls may depend on the old one. Keep it with --mac %d=ADDRESS", number)
	}
	nic.VLAN = vlan
	nic.Queues = min(n.Queues, raftstate.MaxQueues)
	if nic.MTU = n.MTU; n.MTU != 0 && (n.MTU < raftstate.MinMTU || n.MTU > raftstate.MaxMTU) {
		m.addNote(fmt.Sprintf("%s: MTU of %d", what, n.MTU), "must be between %d and %d: the guest uses the default of 1500", raftstate.MinMTU, raftstate.MaxMTU)
		nic.MTU = 0
	}
	m.facts.ForeignNIC, m.facts.VirtioNIC = m.facts.ForeignNIC || n.Foreign, m.facts.VirtioNIC || !n.Foreign
	if !o.windows && !o.oldCluster && m.spec.Firmware != "" {
		nic.SlotNumber = slotNumber(n.Device, m.spec.Nets)
	}
	if here := interfaceName(len(m.spec.Nets), nic); n.Device != here && !o.windows {
		home := ""
		if n.Device != "" {
			home = ", but " + n.Device + " in the source VM"
		}
		m.addAction(what+": interface name", "most Linux systems name it %s in the guest%s: update configuration that uses the name (netplan, /etc/network/interfaces, NetworkManager)", here, home)
	}
	m.spec.Nets = append(m.spec.Nets, nic)
	return nil
}

// slotNumber returns the slot number with which a NIC keeps its interface name, or 0 if there is none.
func slotNumber(name string, others []raftstate.NetSpec) int {
	slot, err := strconv.Atoi(strings.TrimPrefix(name, "ens"))
	if err != nil || slot < raftstate.MinSlotNumber || slot > raftstate.MaxSlotNumber || slices.ContainsFunc(others, func(n raftstate.NetSpec) bool { return n.SlotNumber == slot }) {
		return 0
	}
	return slot
}
