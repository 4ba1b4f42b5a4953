package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"net"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/mac"
	"github.com/pollux-ha/pollux/internal/names"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

func (p *app) guestCreateCommand() *cobra.Command {
	var o mutationFlags
	var hosts, disks, nets []string
	settings := guestSettings{spec: raftstate.Spec{OnPanic: raftstate.PanicRestart}}
	var rule ruleOptions
	var start, pool bool
	cmd := p.mutation("create", "Create a guest", `Defines a new virtual machine. With --firmware it boots from its own disk; each host needs the ovmf package (uefi) or
seabios (bios), or their paths in its configuration. With --kernel, the kernel and initrd must exist on all hosts of
the guest. "builtin:ledger" is a small Redis server included with Pollux. Disks are guests/NAME/disk0.raw and so on in
each host's state directory, and are created on first use if missing.

The command fails if none of the guest's hosts has the bridge or enough memory. It warns if only some
hosts can run the guest, if the guest needs more CPUs than a host has or more memory or disk space than is free, or if a
file is missing. With --start, the starting host must be able to run the guest.

Options of --disk, separated by commas:

  [size=]SIZE           disk size, e.g. 40G
  storage=NAME          a directory under [storage] in the hosts' configuration (default: the state directory)
  bus=BUS               virtio (default), or sata or nvme for systems without virtio drivers
  readonly              read-only disk, which is not replicated
  serial=TEXT           1 to 20 printable ASCII characters, shown in /dev/disk/by-id as virtio-TEXT or nvme-Pollux_TEXT
                        (default: pollux-0 and so on)
  logical-block=BYTES   sector size: 512 (default) or 4096
  physical-block=BYTES  a power of two up to 65536 (default: 4096)
  queues=N              request queues, up to 16 (default: one per vCPU, up to 4)

Options of --net, separated by commas:

  [bridge=]NAME   bridge or network to connect to
  vlan=ID         VLAN, 1 to 4094: the host tags the guest's traffic and drops that of other VLANs. Default: untagged frames only. vlan=trunk passes all frames, for a guest that tags them itself
  model=e1000     an Intel 82574L instead of virtio, for systems without virtio drivers
  slot-number=N   ACPI slot number, 32 to 16383: systemd names the interface ensN, as under VMware
  mac=MAC         MAC address (default: generated)
  queues=N        queue pairs, up to 16 (default: one per vCPU, up to 4)
  mtu=N           1280 to 65521, at most the bridge's MTU on every host (default: 1500)
  uso             UDP segmentation offload; requires Linux 6.2 on all hosts
  switch-control  allow spanning tree (BPDU), LACP, Cisco trunking, loop test and pause frames. Otherwise they are dropped
                  and raise an alarm, because BPDU guard would disable the host's switch port, and after a failover the
                  other host's. LLDP, CDP and 802.1X always pass

Device features depend only on these options, so they are identical on both hosts. A host that cannot provide them
reports this before it becomes the replica.

Names for --smbios:

  system   manufacturer, product, version, serial, sku, family
  BIOS     bios-vendor, bios-version, bios-date
  board    board-manufacturer, board-product, board-version, board-serial, board-asset
  chassis  chassis-manufacturer, chassis-version, chassis-serial, chassis-asset, chassis-sku`, &o, false,
		func(ctx context.Context, cmd *cobra.Command, name string) (*console.Guest, error) {
			var err error
			spec := settings.spec
			spec.Clock = raftstate.ClockFor(spec.Clock, spec.CPU.HyperV)
			spec.Screen = settings.wantsScreen(spec, cmd.Flags().Changed)
			spec.CDROM = spec.CDROM.WithDefaultBus(spec.NeedsSATA())
			if spec.MemoryBytes, err = parseMemory(settings.memory); err != nil {
				return nil, usagef("--memory %s: %w", settings.memory, err)
			}
			if spec.Kernel == "" && spec.Firmware == "" {
				return nil, usagef("--kernel is required (a file on the hosts, or builtin:ledger) unless --firmware uefi is set")
			}
			for _, d := range disks {
				disk, err := parseDisk(d)
				if err != nil {
					return nil, usagef("--disk %s: %w", d, err)
				}
				spec.Disks = append(spec.Disks, disk)
			}
			for _, n := range nets {
				nic, err := parseNet(n)
				if err != nil {
					return nil, usagef("--net %s: %w", n, err)
				}
				spec.Nets = append(spec.Nets, nic)
			}
			if err := settings.table.apply(&spec); err != nil {
				return nil, err
			}
			c := p.client()
			var within *console.Rule
			if spec.Hosts, within, err = rule.place(ctx, c, hosts, pool); err != nil {
				return nil, err
			}
			if spec.Kernel == "" && len(spec.Disks)+len(spec.Nets) == 0 && !spec.CDROM.Drive {
				warn(cmd, []string{"the guest has nothing to boot from: it needs --disk, --cdrom or --net"})
			}
			return c.Create(ctx, console.CreateRequest{Name: name, Spec: spec, Pool: within, Start: start, UnprotectedMaxSeconds: int64(settings.objective), DryRun: o.dryRun, Operator: operator()})
		})
	cmd.ValidArgsFunction = cobra.NoFileCompletions // the name must be new
	f := cmd.Flags()
	f.StringSliceVar(&hosts, "hosts", nil, "hosts (nodes) for the guest and its replica; it starts on the first (default: both hosts of a pair, otherwise the pool)")
	f.BoolVar(&pool, "pool", false, "let the cluster choose the hosts, even if it has only two")
	rule.flags(f)
	f.StringVar(&settings.spec.Kernel, "kernel", "", "kernel image: an ELF with a PVH note, a bzImage, or builtin:ledger")
	f.StringVar(&settings.spec.Initrd, "initrd", "", "initial RAM disk")
	f.StringVar(&settings.spec.Cmdline, "cmdline", "", "kernel command line")
	f.StringVar(&settings.spec.Firmware, "firmware", "", "boot from the guest's disk instead of --kernel: uefi, or bios for MBR disks")
	settings.flags(f)
	f.StringArrayVar(&disks, "disk", nil, "add a disk: SIZE[,OPTION...]; repeatable")
	f.StringArrayVar(&nets, "net", nil, "add a NIC on a network bridge: BRIDGE[,OPTION...]; repeatable")
	identityFlags(f, &settings.spec.Identity)
	f.BoolVar(&start, "start", false, "start the guest immediately")
	return cmd
}

// clockOption is the flag value for raftstate.Spec.Clock.
type clockOption string

func (c *clockOption) Type() string { return "clock" }

func (c *clockOption) String() string { return cmp.Or(string(*c), raftstate.ClockUTC) }

func (c *clockOption) Set(v string) error {
	if err := raftstate.CheckClock(v); err != nil {
		return errors.New("expected utc or localtime")
	}
	*c = clockOption(v)
	return nil
}

// pairHosts returns the cluster's hosts, and an error unless there are exactly two.
func pairHosts(ctx context.Context, c *console.Client) ([]string, error) {
	hosts, err := hostNames(ctx, c)
	if err != nil {
		return nil, err
	}
	return hosts, checkPair(hosts)
}

func hostNames(ctx context.Context, c *console.Client) ([]string, error) {
	s, err := c.Status(ctx)
	if err != nil {
		return nil, err
	}
	var hosts []string
	for _, m := range s.Members {
		if m.Role == "host" {
			hosts = append(hosts, m.Name)
		}
	}
	return hosts, nil
}

func checkPair(hosts []string) error {
	if len(hosts) == 1 {
		return usagef("%s is the cluster's only host, so the guest could not fail over: add another host first, or specify --hosts %s", textfmt.Text(hosts[0]), textfmt.Shell(hosts[0]))
	}
	if len(hosts) != 2 {
		return usagef("the cluster has %d hosts: select this guest's hosts with --hosts", len(hosts))
	}
	return nil
}

// parseBytes parses a size such as 268435456, 256M or 1G. Suffixes are powers of 1,024.
func parseBytes(s string) (uint64, error) {
	digits := strings.TrimRight(s, "KMGTkmgtiBb")
	shift, ok := map[string]uint{"": 0, "K": 10, "M": 20, "G": 30, "T": 40}[strings.ToUpper(strings.TrimSuffix(strings.TrimRight(s[len(digits):], "Bb"), "i"))]
	n, err := strconv.ParseUint(digits, 10, 64)
	if strings.HasPrefix(s, "+") {
		return 0, errors.New("expected a size such as 256M or 1G: the total size, not an increment")
	}
	if part, err := strconv.ParseFloat(digits, 64); err == nil && strings.Contains(digits, ".") && shift >= 20 && part > 0 && part < 1<<20 {
		return 0, fmt.Errorf("expected a size such as 256M or 1G, in whole numbers: did you mean %.0f%c?", part*1024, "KMG"[shift/10-2])
	}
	if err != nil || !ok || n > math.MaxUint64>>shift {
		return 0, errors.New("expected a size such as 256M or 1G")
	}
	return n << shift, nil
}

// parseMemory parses a guest's memory size. A bare number is in bytes here but in MiB in virt-install, qm and
// VirtualBox, so a size that is too small gets a hint.
func parseMemory(s string) (uint64, error) {
	n, err := parseBytes(s)
	if err == nil && n > 0 && n < raftstate.MinMemoryBytes {
		err = fmt.Errorf("%d bytes is too little memory: did you mean %sM?", n, strings.TrimRight(s, "KMGTkmgtiBb"))
	}
	return n, err
}

// parseOptions parses comma-separated key=value pairs and bare keys.
func parseOptions(s string, known ...string) (map[string]string, error) {
	found := make(map[string]string)
	for part := range strings.SplitSeq(s, ",") {
		key, value, _ := strings.Cut(part, "=")
		ok := false
		for _, k := range known {
			ok = ok || k == key
		}
		if !ok {
			return nil, fmt.Errorf("unknown option %q; valid options: %s", key, strings.Join(known, ", "))
		}
		if _, twice := found[key]; twice {
			return nil, fmt.Errorf("%q is specified twice", key)
		}
		found[key] = value
	}
	return found, nil
}

func parseDisk(s string) (raftstate.DiskSpec, error) {
	if s != "" && s[0] >= '0' && s[0] <= '9' {
		s = "size=" + s
	}
	o, err := parseOptions(s, "size", "bus", "readonly", "serial", "queues", "logical-block", "physical-block", "storage")
	if err != nil {
		return raftstate.DiskSpec{}, err
	}
	size, err := parseBytes(o["size"])
	if err != nil {
		return raftstate.DiskSpec{}, fmt.Errorf("size: %w", err)
	}
	if size > raftstate.MaxDiskBytes {
		return raftstate.DiskSpec{}, fmt.Errorf("size: the maximum disk size is %s", bytesText(raftstate.MaxDiskBytes))
	}
	if size == 0 || size%raftstate.SectorBytes != 0 {
		err := fmt.Errorf("size: must be a positive multiple of %d bytes", raftstate.SectorBytes)
		if size > 0 && size < 1<<20 {
			err = fmt.Errorf("%w: did you mean %sG?", err, strings.TrimRight(o["size"], "KMGTkmgtiBb"))
		}
		return raftstate.DiskSpec{}, err
	}
	return parseDiskOptions(o, size)
}

// parseDiskOptions builds the spec of a disk of the given size from its other options.
func parseDiskOptions(o map[string]string, size uint64) (d raftstate.DiskSpec, err error) {
	d.SizeBytes = size
	_, d.ReadOnly = o["readonly"]
	serial, given := o["serial"]
	if !raftstate.ValidSerial(serial) || given && serial == "" {
		return d, fmt.Errorf("serial=%s: expected 1 to 20 printable ASCII characters without spaces", serial)
	}
	d.Serial = serial
	if name, given := o["storage"]; given {
		d.SetStorage(name)
		if err := cmp.Or(names.Storage(name), d.CheckStorage()); err != nil {
			return d, fmt.Errorf("storage: %w", err)
		}
	}
	if bus, given := o["bus"]; given {
		if err := (*diskBus)(&d.Bus).Set(bus); err != nil {
			return d, fmt.Errorf("bus=%s: %w", bus, err)
		}
	}
	if d.Queues, err = parseQueues(o); err != nil {
		return d, err
	}
	for name, to := range map[string]*uint32{"logical-block": &d.LogicalBlock, "physical-block": &d.PhysicalBlock} {
		if text, given := o[name]; given {
			n, err := strconv.ParseUint(text, 10, 32)
			if err != nil || n == 0 {
				return d, fmt.Errorf("%s=%s: expected a number of bytes, such as 4096", name, text)
			}
			*to = uint32(n)
		}
	}
	return d, d.CheckBlocks()
}

func parseNet(s string) (raftstate.NetSpec, error) {
	if first, _, _ := strings.Cut(s, ","); !strings.Contains(first, "=") && !strings.Contains(s, "bridge=") && first != "uso" && first != "switch-control" {
		s = "bridge=" + s
	}
	o, err := parseOptions(s, "bridge", "vlan", "mac", "model", "slot-number", "queues", "mtu", "uso", "switch-control")
	if err != nil {
		return raftstate.NetSpec{}, err
	}
	if o["bridge"] == "" {
		return raftstate.NetSpec{}, errors.New("bridge=NAME is required")
	}
	n, err := makeNet(o["bridge"], o["mac"])
	if err != nil {
		return n, err
	}
	bridge, vlan, err := raftstate.ParseNetwork(n.Bridge) // BRIDGE/VLAN, as the status shows it
	if err != nil {
		return n, err
	}
	if n.Bridge = bridge; vlan != nil {
		n.VLAN = *vlan
	}
	if vlan, given := o["vlan"]; given {
		if n.VLAN, err = raftstate.ParseVLAN(vlan); err != nil {
			return n, fmt.Errorf("vlan=%s: %w", vlan, err)
		}
	}
	if n.Queues, err = parseQueues(o); err != nil {
		return n, err
	}
	if mtu, given := o["mtu"]; given {
		if n.MTU, err = strconv.Atoi(mtu); err != nil || n.MTU < raftstate.MinMTU || n.MTU > raftstate.MaxMTU {
			return n, fmt.Errorf("mtu=%s: must be between %d and %d", mtu, raftstate.MinMTU, raftstate.MaxMTU)
		}
	}
	if n.Model, err = parseModel(o); err != nil {
		return n, err
	}
	if slot, given := o["slot-number"]; given {
		if n.SlotNumber, err = strconv.Atoi(slot); err != nil {
			return n, fmt.Errorf("slot-number=%s: must be between %d and %d", slot, raftstate.MinSlotNumber, raftstate.MaxSlotNumber)
		}
	}
	_, n.USO = o["uso"]
	_, n.SwitchControl = o["switch-control"]
	return n, nil
}

// parseQueues parses queues=N. Without that option it returns 0, which selects the device's default.
func parseQueues(o map[string]string) (int, error) {
	text, given := o["queues"]
	if !given {
		return 0, nil
	}
	n, err := strconv.Atoi(text)
	if err != nil || n < 1 || n > raftstate.MaxQueues {
		return 0, fmt.Errorf("queues=%s: must be between 1 and %d", text, raftstate.MaxQueues)
	}
	return n, nil
}

// makeNet returns the spec of a NIC on a bridge. It generates a MAC address if address is empty.
func makeNet(bridge, address string) (raftstate.NetSpec, error) {
	n := raftstate.NetSpec{Bridge: bridge, MAC: address}
	if n.MAC == "" {
		n.MAC = mac.New().String()
	}
	mac, err := net.ParseMAC(n.MAC)
	if err != nil || len(mac) != 6 || mac[0]&1 != 0 {
		return raftstate.NetSpec{}, fmt.Errorf("mac=%s: expected a unicast address such as 02:00:00:12:34:56", n.MAC)
	}
	n.MAC = mac.String()
	return n, nil
}
