package dataplane

import (
	"fmt"
	"net"
	"os"
	"runtime"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/storage/hostfile"
	"github.com/pollux-ha/pollux/vmm"
	"github.com/pollux-ha/pollux/vmm/boot"
	"github.com/pollux-ha/pollux/vmm/cpu"
	"github.com/pollux-ha/pollux/vmm/guests/ledger"
	"github.com/pollux-ha/pollux/vmm/netio"
	"github.com/pollux-ha/pollux/vmm/smbios"
	"github.com/pollux-ha/pollux/vmm/tap"
)

// builtinLedger names the kernel that is embedded in the binary.
const builtinLedger = "builtin:ledger"

// maxKernelBytes limits the size of a kernel file, in bytes. An ELF image with symbols may be larger than what is loaded
// into the guest's memory.
const maxKernelBytes = 1 << 30

// machineConfig describes the machine of the configured guest.
func machineConfig[D vmm.BlockFile](cfg ipc.ProcessConfig, disks []D, openTap tapOpener) (vmm.Config, error) {
	m := vmm.Config{
		MemoryBytes: cfg.Spec.MemoryBytes, CPUs: cfg.Spec.CPUs, Cmdline: cfg.Spec.Cmdline, PinCPUs: cfg.PinCPUs, HugePages: cfg.HugePages,
		FirstSlot: cfg.Spec.FirstSlot(),
	}
	m.Identity = identity(cfg)
	m.Screen, m.BootDisk = cfg.Spec.Screen, cfg.Spec.BootDisk
	var err error
	if text := cfg.Spec.CPU.Model; text != "" {
		model, err := cpu.ParseModel(text)
		if err != nil {
			return m, fmt.Errorf("the guest's CPU: %w", err)
		}
		m.CPU = &model
	}
	// Detect errors now rather than when the guest starts.
	switch cfg.Spec.Firmware {
	case "":
		err = loadKernel(&m, cfg.Spec, cfg.BootFiles)
	case raftstate.FirmwareBIOS:
		m.Firmware, err = biosConfig(cfg.Firmware, disks[cfg.Spec.FirmwareIndex()])
	default:
		m.Firmware, err = firmwareConfig(cfg.Firmware, disks[cfg.Spec.FirmwareIndex()], cfg.Spec.Trust.SecureBoot)
	}
	if err != nil {
		return m, err
	}
	for i, d := range cfg.Spec.Disks {
		m.Disks = append(m.Disks, diskConfig(i, d, disks[cfg.Spec.DiskIndex(i)]))
	}
	for i, n := range cfg.Spec.Nets {
		t, err := openTap(cfg.NetNS, cfg.Taps[i], tap.Options{Queues: n.QueuePairs(cfg.Spec.CPUs), USO: n.USO})
		if err != nil {
			return m, fmt.Errorf("NIC %d: %w", i, err)
		}
		c, err := netConfig(n, t)
		if err != nil {
			return m, fmt.Errorf("NIC %d: %w", i, err)
		}
		m.Nets = append(m.Nets, c)
	}
	return m, nil
}

func diskConfig(number int, d raftstate.DiskSpec, f vmm.BlockFile) vmm.DiskConfig {
	logical, physical := d.Blocks()
	return vmm.DiskConfig{File: f, Slot: d.Slot, NVMe: d.Bus == raftstate.BusNVMe, SATA: d.Bus == raftstate.BusSATA, ReadOnly: d.ReadOnly, Serial: d.Serial, Queues: d.Queues,
		LogicalBlock: logical, PhysicalBlock: physical, IDOffset: int(d.IDAt(number)) - number}
}

func netConfig(n raftstate.NetSpec, t netio.Tap) (vmm.NetConfig, error) {
	mac, err := net.ParseMAC(n.MAC)
	return vmm.NetConfig{Tap: t, MAC: mac, Slot: n.Slot, MTU: n.MTU, USO: n.USO, SwitchControl: n.SwitchControl, VLAN: uint16(n.Filter()),
		E1000: n.Model == raftstate.NICE1000, SlotNumber: uint32(n.SlotNumber)}, err
}

// identity returns the guest's SMBIOS identity, which is the same on both hosts.
func identity(cfg ipc.ProcessConfig) smbios.Identity {
	i := smbios.Identity(cfg.Spec.Identity)
	if i.UUID == "" {
		i.UUID = ipc.MachineUUID(cfg.Cluster, cfg.IdentitySeed())
	}
	return i
}

func loadKernel(m *vmm.Config, s raftstate.Spec, allowed hostfile.Rules) (err error) {
	if s.Kernel == builtinLedger {
		m.Kernel = ledger.Image()
	} else if m.Kernel, err = allowed.Read(s.Kernel, maxKernelBytes); err != nil {
		return fmt.Errorf("the guest's kernel: %w: every host of the guest needs it at that path", err)
	}
	if err := boot.Check(m.Kernel); err != nil {
		return fmt.Errorf("%s: %w", s.Kernel, err)
	}
	if s.Initrd != "" {
		if m.Initrd, err = allowed.Read(s.Initrd, s.MemoryBytes); err != nil {
			return fmt.Errorf("the guest's initial RAM disk: %w: every host of the guest needs it at that path", err)
		}
	}
	return nil
}

// bootDigest returns the digest of what the guest boots from. It must match on both hosts, because the guest may reset
// after a failover. A guest with firmware resets into its flash, which is replicated.
func bootDigest(kernel string, m vmm.Config) checkpoint.Digest {
	if m.Firmware != nil && m.Firmware.BIOS {
		return checkpoint.BootDigest([]byte(raftstate.FirmwareBIOS))
	}
	if m.Firmware != nil {
		return checkpoint.BootDigest([]byte(raftstate.FirmwareUEFI))
	}
	if kernel == builtinLedger {
		m.Kernel = ledger.Before()
	}
	return checkpoint.BootDigest(m.Kernel, m.Initrd, []byte(m.Cmdline))
}

// tapOpener opens a tap by its name, in a network namespace.
type tapOpener func(netns, name string, o tap.Options) (netio.Tap, error)

// openTap opens a tap, in the network namespace at the path netns unless that is empty.
func openTap(netns, name string, o tap.Options) (netio.Tap, error) {
	if netns == "" {
		return tap.Open(name, o)
	}
	type result struct {
		tap netio.Tap
		err error
	}
	// The thread is never unlocked, so it exits with the goroutine and is not reused in that namespace.
	done := make(chan result, 1)
	go func() {
		runtime.LockOSThread()
		ns, err := os.Open(netns)
		if err != nil {
			done <- result{err: fmt.Errorf("open the network namespace: %w", err)}
			return
		}
		defer ns.Close()
		if err := unix.Setns(int(ns.Fd()), unix.CLONE_NEWNET); err != nil {
			done <- result{err: fmt.Errorf("enter the network namespace %s: %w", netns, err)}
			return
		}
		t, err := tap.Open(name, o)
		done <- result{t, err}
	}()
	r := <-done
	return r.tap, r.err
}
