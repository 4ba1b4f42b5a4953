package main

import (
	"cmp"
	"context"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
)

// hardwareFlags holds the unparsed hardware flags of `guest set`.
type hardwareFlags struct {
	memory                  string
	cpus                    int
	firmware                string
	bootDisk                int
	models, macs            []string
	sizes, buses, sectors   []string
	addDisks, addNets       []string
	bridges, cables, vlans  []string
	removeDisks, removeNICs []int
	clock                   clockOption
	uuid                    uuidOption
	identity                []string
	trust                   raftstate.Trust
	discardPending          bool
	screen                  bool
}

func (p *app) guestSetCommand() *cobra.Command {
	var c guestChanges
	cmd := p.mutation("set", "Change settings and hardware, e.g. add memory or grow a disk", `Edits the configuration. The guest keeps its name, history, addresses, boot entries and replica disks.

All changes are first validated against the current configuration, by the rules of "pollux guest create". If one is
invalid, nothing is changed. A change that depends on another needs a second command. Hardware is changed first and
hosts last; if a step fails, the error lists what was applied. Unspecified parts of a placement rule are kept. Changes
take effect as follows:

  immediately   settings, tags, note, --cdrom, --disk-size, --bridge, --vlan, --cable
  by hot plug   --add-disk, --add-net, --remove-disk, --remove-net
  at next stop  other hardware, and removal of a device that is not the last or that the guest was created with
  stopped only  --cpu, --os

Pending changes accumulate until the guest is stopped, powers itself off, or is shut down with its hosts.
"pollux guest reboot" applies them; a reboot from inside the guest, a failover, a suspend or a host crash does not.
"pollux guest show" lists them and --take-back discards them.

You can resize a disk to grow it, but not shrink it. A new disk is empty unless you imported an image as its file; if it
is added or removed at a stop, both hosts compare all disks once. Unmount a disk before you detach it. Its file stays
on both hosts, on named storage as an unowned volume. The disks behind it get lower numbers, and keep their files, serial numbers and backups.`, &c.mutationFlags, true,
		func(ctx context.Context, cmd *cobra.Command, name string) (*console.Guest, error) {
			steps, err := c.steps(ctx, p.client(), name, cmd.Flags().Changed)
			if err != nil {
				return nil, err
			}
			if c.dryRun || len(steps) > 1 { // the daemon validates a single request before it changes anything
				if g, err := runChanges(cmd, steps, true); err != nil || c.dryRun {
					return g, err
				}
			}
			if cmd.Flags().Changed("hosts") {
				if err := p.confirmHosts(ctx, cmd, name, c.hosts, c.yes); err != nil {
					return nil, err
				}
			}
			return runChanges(cmd, steps, false)
		})
	c.register(cmd.Flags())
	return cmd
}

func (h *hardwareFlags) register(f *pflag.FlagSet) {
	f.StringVar(&h.memory, "memory", "", "memory (RAM) size, in bytes or with suffix K, M or G")
	f.IntVar(&h.cpus, "cpus", 0, "number of vCPUs (processor cores), 1 to 64")
	f.StringArrayVar(&h.sizes, "disk-size", nil, "grow (resize) a disk: NUMBER=SIZE, e.g. 0=200G; repeatable")
	f.StringArrayVar(&h.buses, "disk-bus", nil, "change a disk's bus: NUMBER=virtio, sata or nvme; repeatable. In RHEL 9, first remove /etc/lvm/devices/system.devices")
	f.StringArrayVar(&h.sectors, "physical-block", nil, "change a disk's physical sector size: NUMBER=BYTES; repeatable")
	f.StringVar(&h.firmware, "firmware", "", "boot with uefi or bios; the disk needs a boot loader for it")
	f.IntVar(&h.bootDisk, "boot-disk", 0, "number of the disk to boot from")
	f.StringArrayVar(&h.models, "net-model", nil, "change a NIC's model: NUMBER=virtio or NUMBER=e1000; repeatable")
	f.StringArrayVar(&h.macs, "mac", nil, "change a NIC's MAC address: NUMBER=ADDRESS; repeatable")
	f.StringArrayVar(&h.bridges, "bridge", nil, "move a NIC to another bridge, keeping its address and VLAN: NUMBER=BRIDGE; repeatable")
	f.StringArrayVar(&h.vlans, "vlan", nil, "move a NIC to another VLAN: NUMBER=ID, NUMBER=none (untagged) or NUMBER=trunk; repeatable")
	f.StringArrayVar(&h.cables, "cable", nil, "disconnect or connect a NIC's link: NUMBER=pulled or NUMBER=plugged; repeatable")
	f.StringArrayVar(&h.addDisks, "add-disk", nil, "attach a disk, with the --disk syntax of \"pollux guest create\"; repeatable")
	f.StringArrayVar(&h.addNets, "add-net", nil, "attach a NIC, with the --net syntax of \"pollux guest create\"; repeatable")
	f.IntSliceVar(&h.removeDisks, "remove-disk", nil, "detach the disk with this number; any but the last one waits for a stop")
	f.IntSliceVar(&h.removeNICs, "remove-net", nil, "detach the NIC with this number; any but the last one waits for a stop")
	f.BoolVar(&h.discardPending, "take-back", false, "discard (revert) pending changes before applying other flags")
	f.BoolVar(&h.screen, "screen", false, "add a graphics display (VNC), keyboard and mouse; --screen=false removes them")
	f.Var(&h.clock, "clock", "hardware clock (RTC): utc or localtime")
	trustFlags(f, &h.trust)
	f.Var(&h.uuid, "uuid", "SMBIOS UUID")
	f.StringArrayVar(&h.identity, "smbios", nil, "set an SMBIOS field, NAME=TEXT; see \"pollux guest create\"; repeatable")
}

// change returns the hardware change. current is called only for flags that modify a part of a value.
func (h *hardwareFlags) change(given func(string) bool, current func() *console.Guest) (raftstate.Hardware, error) {
	r, err := h.request()
	if err != nil {
		return r.Hardware, err
	}
	base := func() (raftstate.Identity, raftstate.Trust) {
		g := current()
		if h.discardPending {
			return g.Spec.Identity, g.Spec.Trust
		}
		return *cmp.Or(g.Assignment.Waiting.Identity, &g.Spec.Identity), *cmp.Or(g.Assignment.Waiting.Trust, &g.Spec.Trust)
	}
	r.Clock, r.Firmware = string(h.clock), h.firmware
	if given("boot-disk") {
		r.BootDisk = &h.bootDisk
	}
	if given("screen") {
		r.Screen = &h.screen
	}
	if given("secure-boot") || given("tpm") || given("follow-firmware") {
		_, trust := base()
		r.Trust = new(applyTrustFlags(trust, h.trust, given))
	}
	if h.uuid != "" || len(h.identity) > 0 {
		identity, _ := base()
		r.Identity, err = h.identityOf(identity)
	}
	return r.Hardware, err
}

// request builds the request from the flags that change does not handle itself, such as the clock and the identity.
func (h *hardwareFlags) request() (r console.SetHardwareRequest, err error) {
	r.CPUs, r.RemoveDisks, r.RemoveCards, r.TakeBack = h.cpus, h.removeDisks, h.removeNICs, h.discardPending
	if h.memory != "" {
		if r.MemoryBytes, err = parseMemory(h.memory); err != nil {
			return r, usagef("--memory %s: %w", h.memory, err)
		}
	}
	for _, s := range h.sizes {
		n, size, err := parseNumbered("--disk-size", s, raftstate.MaxDisks, "0=200G")
		if err != nil {
			return r, err
		}
		bytes, err := parseBytes(size)
		if err != nil {
			return r, usagef("--disk-size %s: %w", s, err)
		}
		for len(r.DiskBytes) <= n {
			r.DiskBytes = append(r.DiskBytes, 0)
		}
		r.DiskBytes[n] = bytes
	}
	for _, s := range h.buses {
		n, bus, err := parseNumbered("--disk-bus", s, raftstate.MaxDisks, "0=nvme")
		if err != nil {
			return r, err
		}
		for len(r.DiskBuses) <= n {
			r.DiskBuses = append(r.DiskBuses, "")
		}
		if err := (*diskBus)(&r.DiskBuses[n]).Set(bus); err != nil {
			return r, usagef("--disk-bus %s: %w", s, err)
		}
	}
	for _, s := range h.sectors {
		n, text, err := parseNumbered("--physical-block", s, raftstate.MaxDisks, "0=512")
		if err != nil {
			return r, err
		}
		bytes, err := parseBytes(text)
		if err != nil || bytes < raftstate.SectorBytes || bytes > raftstate.MaxPhysicalBlock {
			return r, usagef("--physical-block %s: expected a power of two from %d to %d", s, raftstate.SectorBytes, raftstate.MaxPhysicalBlock)
		}
		for len(r.PhysicalBlocks) <= n {
			r.PhysicalBlocks = append(r.PhysicalBlocks, 0)
		}
		r.PhysicalBlocks[n] = uint32(bytes)
	}
	if r.NICs, err = nicChanges(h.models, h.macs); err != nil {
		return r, err
	}
	for _, s := range h.bridges {
		n, bridge, err := parseNumbered("--bridge", s, raftstate.MaxNets, "0=dmz")
		if err != nil {
			return r, err
		}
		change := raftstate.NICConnectionChange{Card: n}
		if change.Bridge, change.VLAN, err = raftstate.ParseNetwork(bridge); err != nil {
			return r, usagef("--bridge %s: %w", s, err)
		}
		r.Cards = append(r.Cards, change)
	}
	for _, s := range h.vlans {
		n, text, err := parseNumbered("--vlan", s, raftstate.MaxNets, "0=20")
		if err != nil {
			return r, err
		}
		id, err := raftstate.ParseVLAN(text)
		if err != nil {
			return r, usagef("--vlan %s: %w", s, err)
		}
		r.Cards = append(r.Cards, raftstate.NICConnectionChange{Card: n, VLAN: &id})
	}
	for _, s := range h.cables {
		n, cable, err := parseNumbered("--cable", s, raftstate.MaxNets, "0=pulled")
		if err != nil {
			return r, err
		}
		r.Cards = append(r.Cards, raftstate.NICConnectionChange{Card: n, Cable: raftstate.Cable(cable)})
	}
	for _, s := range h.addDisks {
		d, err := parseDisk(s)
		if err != nil {
			return r, usagef("--add-disk %s: %w", s, err)
		}
		r.AddDisks = append(r.AddDisks, d)
	}
	for _, s := range h.addNets {
		n, err := parseNet(s)
		if err != nil {
			return r, usagef("--add-net %s: %w", s, err)
		}
		r.AddCards = append(r.AddCards, n)
	}
	return r, nil
}

// parseNumbered parses NUMBER=VALUE, where NUMBER is less than limit.
func parseNumbered(flag, s string, limit int, example string) (n int, value string, err error) {
	number, value, ok := strings.Cut(s, "=")
	n, err = strconv.Atoi(number)
	if !ok || value == "" || err != nil || n < 0 || n >= limit {
		return 0, "", usagef("%s %s: expected the device number and the new value, such as %s", flag, s, example)
	}
	return n, value, nil
}

// identityOf returns an SMBIOS identity with the flags applied.
func (h *hardwareFlags) identityOf(identity raftstate.Identity) (*raftstate.Identity, error) {
	if h.uuid != "" {
		identity.UUID = string(h.uuid)
	}
	for _, s := range h.identity {
		if err := (*identityOption)(&identity).Set(s); err != nil {
			return nil, usagef("--smbios %s: %w", s, err)
		}
	}
	return &identity, nil
}
