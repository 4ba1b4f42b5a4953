package raftstate

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/internal/names"
)

// These rules are part of the state machine and must never change, because all versions must accept the same commands.
// Code that takes a name from a user or a file validates it with package names first. That package may be stricter, and
// explains what is wrong.

var nameSyntax = regexp.MustCompile(`^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?$`)

// macSyntax is a unicast MAC address: the lowest bit of the first byte is clear.
var macSyntax = regexp.MustCompile(`^[0-9a-fA-F][02468aceACE](:[0-9a-fA-F]{2}){5}$`)

// serialSyntax is a disk's serial number: VIRTIO 1.2, 5.2.6.1 gives it 20 bytes.
var serialSyntax = regexp.MustCompile(`^[!-~]{0,20}$`)

// ValidGuestName reports whether name is a valid guest name. Guest names are used in file paths.
func ValidGuestName(name string) bool { return nameSyntax.MatchString(name) }

// ValidSerial reports whether text is a valid disk serial number. The empty string is valid.
func ValidSerial(text string) bool { return serialSyntax.MatchString(text) }

func (d Desired) valid() bool { return d == DesiredStopped || d == DesiredRunning }

// Limits of a Spec.
const (
	MaxHosts       = 16
	MaxDisks       = 16
	MaxNets        = 16
	MaxQueues      = 16 // per device
	MinMTU         = 1280
	MaxMTU         = 65521
	MaxCPUs        = 64
	MaxMemoryBytes = 4 << 40
	// MinMemoryBytes is the smallest plausible size. A smaller number is probably meant in MiB.
	MinMemoryBytes = 1 << 20
	MaxDiskBytes   = 64 << 40
	MaxTextBytes   = 4096 // for a path or a command line
	PageBytes      = 4096
	SectorBytes    = 512
	// Default and maximum block sizes of a disk, in bytes.
	DefaultLogicalBlock  = 512
	DefaultPhysicalBlock = 4096
	MaxPhysicalBlock     = 64 << 10
)

// check covers only what the state machine itself relies on.
func (s Spec) check() error {
	if err := CheckHosts(s.Hosts); err != nil {
		return errdefs.At("hosts", err)
	}
	if len(s.Disks) > MaxDisks || len(s.Nets) > MaxNets {
		return fmt.Errorf("the spec has %d disks and %d network cards; at most %d and %d are possible", len(s.Disks), len(s.Nets), MaxDisks, MaxNets)
	}
	if len(s.Kernel) > MaxTextBytes || len(s.Initrd) > MaxTextBytes || len(s.Cmdline) > MaxTextBytes {
		return fmt.Errorf("kernel, initrd or cmdline is longer than %d bytes", MaxTextBytes)
	}
	if err := s.Identity.checkLengths(); err != nil {
		return err
	}
	if len(s.Clock) > 64 {
		return errors.New("the clock's name is longer than 64 bytes")
	}
	if err := errors.Join(s.CPU.check(), CheckStop(s.StopMS), errdefs.At("start_after", checkNames(s.StartAfter)), s.CDROM.check()); err != nil {
		return err
	}
	for _, n := range s.Nets {
		if len(n.MAC) > 64 || len(n.Bridge) > 64 {
			return errors.New("a network card's MAC or bridge is too long")
		}
	}
	return nil
}

// CheckHosts validates the syntax of a Spec's Hosts. Its error texts are replicated state (see create) and must not
// change.
func CheckHosts(hosts []string) error {
	if len(hosts) == 0 || len(hosts) > MaxHosts {
		return fmt.Errorf("the spec names %d hosts; between 1 and %d are possible", len(hosts), MaxHosts)
	}
	for i, h := range hosts {
		if !nameSyntax.MatchString(h) {
			return fmt.Errorf("the spec's host %q is no host's name", h)
		}
		if slices.Contains(hosts[:i], h) {
			return fmt.Errorf("the spec names host %q twice", h)
		}
	}
	return nil
}

func (c CPUSpec) check() error {
	if len(c.Policy) > 64 || len(c.Model) > MaxTextBytes {
		return fmt.Errorf("the CPU's policy or model is longer than 64 or %d bytes", MaxTextBytes)
	}
	return nil
}

// Blocks returns the disk's logical and physical block sizes, in bytes.
func (d DiskSpec) Blocks() (logical, physical uint32) {
	logical = cmp.Or(d.LogicalBlock, DefaultLogicalBlock)
	return logical, max(logical, cmp.Or(d.PhysicalBlock, DefaultPhysicalBlock))
}

// CheckBlocks validates the disk's block sizes.
func (d DiskSpec) CheckBlocks() error {
	switch logical, physical := d.Blocks(); {
	case logical != 512 && logical != 4096:
		return fmt.Errorf("logical_block = %d: 512 or 4096", logical)
	case physical&(physical-1) != 0 || physical > MaxPhysicalBlock || d.PhysicalBlock != 0 && d.PhysicalBlock < logical:
		return fmt.Errorf("physical_block = %d: a power of two from %d to %d", d.PhysicalBlock, logical, MaxPhysicalBlock)
	case d.SizeBytes%uint64(logical) != 0:
		return fmt.Errorf("size_bytes = %d: a multiple of logical_block, %d", d.SizeBytes, logical)
	}
	return nil
}

// HasWritableDisk reports whether the guest has a writable disk, so that a start from a stale copy would lose data.
func (s Spec) HasWritableDisk() bool {
	return slices.ContainsFunc(s.AllDisks(), func(d DiskSpec) bool { return !d.ReadOnly })
}

// Validate returns all problems that would keep a guest with this spec from running, joined into one error. It checks
// only the spec, not any host.
func (s Spec) Validate() error {
	var errs []error
	need := func(field string, ok bool, format string, a ...any) {
		if !ok {
			errs = append(errs, errdefs.At(field, fmt.Errorf(format, a...)))
		}
	}
	wrap := func(field string, err error, format string, a ...any) {
		if err != nil {
			errs = append(errs, errdefs.At(field, fmt.Errorf("%s: %w", fmt.Sprintf(format, a...), err)))
		}
	}
	if err := s.check(); err != nil {
		errs = append(errs, err)
	}
	need("kernel", s.Kernel != "" || s.Firmware != "", "kernel is empty; give a path or \"builtin:ledger\", or firmware = \"uefi\" to boot from the guest's disk")
	need("kernel", s.Kernel == "" || s.Firmware == "", "kernel and firmware are both given; a guest boots from one of them")
	need("firmware", s.Firmware == "" || s.Firmware == FirmwareUEFI || s.Firmware == FirmwareBIOS, "firmware = %q: use \"uefi\" or \"bios\"", s.Firmware)
	if s.Kernel != "" {
		wrap("kernel", names.File(s.Kernel), "kernel")
	}
	if s.Initrd != "" {
		wrap("initrd", names.File(s.Initrd), "initrd")
	}
	need("cmdline", !strings.Contains(s.Cmdline, "\x00"), "cmdline has a zero byte: the guest would see no more than what stands before it")
	need("screen", s.Firmware != "" || !s.Screen, "a screen needs firmware = \"uefi\" or \"bios\", which switches it on; a guest that boots a kernel has its serial console")
	need("initrd", s.Firmware == "" || s.Initrd == "" && s.Cmdline == "", "initrd and cmdline belong to a kernel; firmware reads its own from the disk")
	errs = append(errs, s.checkPolicies()...)
	errs = append(errs, errdefs.At("cdrom", errors.Join(s.CDROM.validate()...)))
	errs = append(errs, errdefs.At("identity", errors.Join(s.Identity.check()...)))
	errs = append(errs, errdefs.At("trust", s.checkTrust()), errdefs.At("firmware", s.checkBIOS()), errdefs.At("boot_disk", s.checkBootDisk()), errdefs.At("mode", CheckOutputMode(s.Mode)))
	if s.Clock != "" {
		if err := CheckClock(s.Clock); err != nil {
			errs = append(errs, errdefs.At("clock", err))
		}
	}
	need("memory_bytes", s.MemoryBytes >= MinMemoryBytes && s.MemoryBytes%PageBytes == 0 && s.MemoryBytes <= MaxMemoryBytes,
		"memory_bytes = %d: give a multiple of %d, between %d and %d", s.MemoryBytes, PageBytes, MinMemoryBytes, uint64(MaxMemoryBytes))
	need("cpus", s.CPUs >= 1 && s.CPUs <= MaxCPUs, "cpus = %d: between 1 and %d", s.CPUs, MaxCPUs)
	for i, d := range s.Disks {
		need(DiskField(i, "size_bytes"), d.SizeBytes > 0 && d.SizeBytes%SectorBytes == 0 && d.SizeBytes <= MaxDiskBytes,
			"disk %d: size_bytes = %d: give a multiple of %d, at most %d", i, d.SizeBytes, SectorBytes, uint64(MaxDiskBytes))
		wrap(DiskField(i, "serial"), names.Serial(d.Serial), "disk %d: serial", i)
		wrap(DiskField(i, "logical_block"), d.CheckBlocks(), "disk %d", i)
		wrap(DiskField(i, "storage"), d.CheckStorage(), "disk %d: storage", i)
		wrap(DiskField(i, "bus"), d.Bus.CheckDisk(), "disk %d", i)
		need(DiskField(i, "queues"), d.Queues >= 0 && d.Queues <= MaxQueues, "disk %d: queues = %d: at most %d", i, d.Queues, MaxQueues)
	}
	for i, n := range s.Nets {
		if _, err := names.MAC(n.MAC); err != nil {
			wrap(NetField(i, "mac"), err, "network card %d: mac", i)
		} else {
			need(NetField(i, "mac"), macSyntax.MatchString(n.MAC), "network card %d: mac = %q: write it with colons, like 52:54:00:12:34:56", i, n.MAC)
		}
		wrap(NetField(i, "bridge"), names.Network(n.Bridge), "network card %d: bridge", i)
		wrap(NetField(i, "model"), n.checkModel(), "network card %d", i)
		need(NetField(i, "slot_number"), n.SlotNumber == 0 || n.Slot == 0 && s.Firmware != "", "network card %d: slot_number is only for NICs that a guest with firmware is created with", i)
		wrap(NetField(i, "vlan"), CheckVLAN(n.VLAN), "network card %d", i)
		need(NetField(i, "queues"), n.Queues >= 0 && n.Queues <= MaxQueues, "network card %d: queues = %d: at most %d pairs", i, n.Queues, MaxQueues)
		need(NetField(i, "mtu"), n.MTU == 0 || n.MTU >= MinMTU && n.MTU <= MaxMTU, "network card %d: mtu = %d: between %d and %d, or none for 1500", i, n.MTU, MinMTU, MaxMTU)
		for j, o := range s.Nets[:i] {
			need(NetField(i, "slot_number"), n.SlotNumber == 0 || n.SlotNumber != o.SlotNumber, "network cards %d and %d have the same slot_number", j, i)
			need(NetField(i, "mac"), !strings.EqualFold(o.MAC, n.MAC), "network cards %d and %d have the same mac %s", j, i, n.MAC)
		}
	}
	return errors.Join(append(errs, s.checkPlaces(), s.checkDiskIDs())...)
}

// DiskField names a key of a disk for errdefs.At.
func DiskField(disk int, key string) string { return fmt.Sprintf("disks.%d.%s", disk, key) }

// NetField names a key of a NIC for errdefs.At.
func NetField(nic int, key string) string { return fmt.Sprintf("nets.%d.%s", nic, key) }
