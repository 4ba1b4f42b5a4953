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

// move is what becomes of a machine that moves in.
type move struct {
	guessedClock bool // the host's time zone stands in for the guest's

	spec   raftstate.Spec
	images []image // of the spec's disks
	// folders has a directory for each disk that is not written to the guest's own.
	folders []string
	// manifest may be a file with the digests of the images; empty: there is none beside them.
	manifest string
	left     []domain.Left
	// virtioWin is the ISO whose drivers the first disk gets; empty: none.
	virtioWin string
	// convert allows virt-v2v.
	convert bool
	// noSandbox says why no program can look into the disks.
	noSandbox error
	facts     devices.Facts
	choice    devices.Choice
	// adapted says that the choice takes the disks' contents into account.
	adapted bool
	// doubtful says that no boot loader was found.
	doubtful bool
	// refused is why the guest would never boot. A dry run only tells it.
	refused error
	// progress is told how far the conversion of a disk is; nil: only a terminal is.
	progress func(disk int, done, total int64)
}

// image is where a disk of the guest comes from.
type image struct {
	name    string // of the disk, in the description
	source  string // a file; empty: the disk begins empty
	member  string // the name in source, where that is an OVA
	format  diskimage.Format
	device  string // its name in the source VM, if known
	foreign bool   // it is not on virtio there
}

func (m *move) leave(what, why string, a ...any) {
	m.left = append(m.left, domain.Left{What: what, Why: fmt.Sprintf(why, a...)})
}

func (m *move) forget(what string) {
	m.left = slices.DeleteFunc(m.left, func(l domain.Left) bool { return l.What == what })
}

// ask notes something that the user has to do.
func (m *move) ask(what, why string, a ...any) {
	m.left = append(m.left, domain.Left{What: what, Why: fmt.Sprintf(why, a...), Action: true})
}

// timeZone is the subject of notes on the hardware clock.
const timeZone = "time zone"

// plan makes a guest's spec out of a description, and says where its disks come from.
func (o *importer) plan(ctx context.Context, d *domain.Domain, archive string) (*move, error) {
	m := &move{left: append([]domain.Left{}, d.Left...)} // none is an empty list in JSON, too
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
	if err := o.settings.over(&m.spec, o.given); err != nil {
		return nil, err
	}
	if m.guessedClock = m.spec.Clock == raftstate.ClockLocal && m.spec.ClockOffset == 0 && !o.given("clock"); m.guessedClock && o.windows {
		m.leave(timeZone, "if the import cannot read Windows' time zone, the hardware clock shows the host's local time: give the hosts the guest's zone then")
	}
	m.refused = m.checkBoot(ctx, d)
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

// planIdentity has the guest say of itself what the machine does, or what the options say.
func (o *importer) planIdentity(m *move, d *domain.Domain) {
	i := &m.spec.Identity
	for _, name := range slices.Sorted(maps.Keys(d.SMBIOS)) {
		if err := i.Set(name, d.SMBIOS[name]); err != nil {
			m.leave("identity: "+name+"="+d.SMBIOS[name], "%v: set another value with --smbios", err)
			_ = i.Set(name, "")
		}
	}
	if i.UUID = d.UUID; d.UUID != "" {
		if err := raftstate.CheckUUID(d.UUID); err != nil {
			m.leave("identity: "+d.UUID, "%v: the guest gets a new UUID", err)
			i.UUID = ""
		}
	}
	for _, t := range o.identity.Texts() {
		if *t.Text != "" {
			_ = i.Set(t.Name, *t.Text) // the option has been looked at
		}
	}
	if i.UUID = cmp.Or(o.identity.UUID, i.UUID); i.UUID == "" {
		m.leave("identity", "the description has no UUID, so the guest gets a new one; licences may depend on the old one. "+
			"To keep it, pass the values of `dmidecode -t system` in the source VM to --uuid and --smbios")
	}
}

func (o *importer) planDisks(ctx context.Context, m *move, disks []domain.Disk, archive string) error {
	called := make([]string, len(disks))
	for i, k := range disks {
		called[i] = k.Name
	}
	for name := range o.images {
		if !slices.Contains(called, name) {
			return usagef("--image %s: no such disk; the source VM has %s", name, strings.Join(called, ", "))
		}
	}
	for i, k := range disks {
		from := image{name: k.Name, source: k.Source, device: k.Device, foreign: k.Foreign}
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
			m.ask("disk "+k.Name, "%s", how)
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
				// The description knows what is not to be seen from outside.
			case err != nil:
				return fmt.Errorf("disk %s: %w", k.Name, err)
			default:
				size, k.PhysicalBlock = found.SizeBytes, cmp.Or(k.PhysicalBlock, found.PhysicalBlock)
			}
			if err := diskimage.CheckLatest(from.source, options); err != nil {
				return fmt.Errorf("disk %s: %s: %w", k.Name, from.source, err)
			}
			for _, n := range found.Notes {
				m.leave("disk "+k.Name, "%s", n)
			}
		}
		if names.Serial(k.Serial) != nil {
			m.leave("disk "+k.Name+": serial number "+k.Serial, "a disk serial number is limited to 20 printable ASCII characters without spaces")
			k.Serial = ""
		}
		if len(m.spec.Disks) == raftstate.MaxDisks { // before thousands are looked at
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

// findImage finds the file of a disk: where the description says, or beside the description, where people put the files that they have copied.
func findImage(folder string, k domain.Disk) (string, error) {
	path, err := diskimage.Find(folder, k.Source)
	if err == nil && k.Packed && !diskimage.Beside(folder, path) {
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

// bridge finds the bridge for a network card. part says that it stands for the very part of the network that the card is in.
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

// bridgeHere says why a guest's network is no bridge of this host. Where this is no host, only the name is looked at.
func (o *importer) bridgeHere(network string) error {
	if o.host != nil {
		network = o.host.Bridge(network)
	}
	if err := names.Interface(network); err != nil || o.host == nil || sandbox.Inside() { // which has no network
		return err
	}
	l, err := netlink.LinkByName(network)
	if errors.As(err, new(netlink.LinkNotFoundError)) || err == nil && l.Type() != "bridge" {
		return fs.ErrNotExist
	}
	return err
}

func (o *importer) planNet(m *move, number int, n domain.Net) error {
	what := fmt.Sprintf("NIC %d", number)
	name, part, given := o.bridge(number, n)
	_, alone := o.bridges[strconv.Itoa(number)]
	switch {
	case n.Unplugged && !alone:
		m.leave(what, "it is disconnected in the source VM, so it is omitted to avoid network conflicts. Use --bridge %d=BRIDGE to import it connected", number)
		return nil
	case n.Apart != "" && !given:
		m.leave(what, "%s. It is omitted; use %s to connect it to a bridge with its MAC address", n.Apart, textfmt.Shell("--bridge", n.Network+"=BRIDGE"))
		return nil
	}
	name, vlan, err := o.planVLAN(m, what, n, name, part && !alone)
	if err != nil {
		return err
	}
	if err := o.bridgeHere(name); err != nil {
		if !o.dryRun && !errors.Is(err, fs.ErrNotExist) {
			return usagef("%w. Map it to a bridge: %s", err, textfmt.Shell("--bridge", n.Network+"=BRIDGE"))
		}
		m.ask(what+": bridge "+name, "not found on this host: create it, or map it to another bridge: %s", textfmt.Shell("--bridge", n.Network+"=BRIDGE"))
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
		m.leave(what+": MAC address", "the description has none, so the NIC gets a new one; licences, DHCP reservations and firewalls may depend on the old one. Keep it with --mac %d=ADDRESS", number)
	}
	nic.VLAN = vlan
	nic.Queues = min(n.Queues, raftstate.MaxQueues)
	if nic.MTU = n.MTU; n.MTU != 0 && (n.MTU < raftstate.MinMTU || n.MTU > raftstate.MaxMTU) {
		m.leave(fmt.Sprintf("%s: MTU of %d", what, n.MTU), "must be between %d and %d: the guest uses the default of 1500", raftstate.MinMTU, raftstate.MaxMTU)
		nic.MTU = 0
	}
	m.facts.ForeignNIC, m.facts.VirtioNIC = m.facts.ForeignNIC || n.Foreign, m.facts.VirtioNIC || !n.Foreign
	if !o.windows && !o.oldCluster && m.spec.Firmware != "" {
		nic.SlotNumber = slotNumber(n.Device, m.spec.Nets)
	}
	if here := cardName(len(m.spec.Nets), nic); n.Device != here && !o.windows {
		home := ""
		if n.Device != "" {
			home = ", but " + n.Device + " in the source VM"
		}
		m.ask(what+": interface name", "most Linux systems name it %s in the guest%s: update configuration that uses the name (netplan, /etc/network/interfaces, NetworkManager)", here, home)
	}
	m.spec.Nets = append(m.spec.Nets, nic)
	return nil
}

// slotNumber is the one with which a NIC keeps its interface name; 0: there is none.
func slotNumber(name string, others []raftstate.NetSpec) int {
	slot, err := strconv.Atoi(strings.TrimPrefix(name, "ens"))
	if err != nil || slot < raftstate.MinSlotNumber || slot > raftstate.MaxSlotNumber || slices.ContainsFunc(others, func(n raftstate.NetSpec) bool { return n.SlotNumber == slot }) {
		return 0
	}
	return slot
}
