package main

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/tools/v2v/diskimage"
	"github.com/pollux-ha/pollux/tools/v2v/domain"
)

func moveToFront[T any](list []T, i int) {
	first := list[i]
	copy(list[1:], list[:i])
	list[0] = first
}

// putFirst applies --boot-disk.
func putFirst(m *importPlan, d *domain.Domain, name string) error {
	if name == "" {
		return nil
	}
	var names []string
	for i, k := range d.Disks {
		if names = append(names, k.Name); k.Name == name {
			moveToFront(d.Disks, i)
			m.removeNote(domain.BootOrder)
			m.addNote(domain.BootOrder, "%s becomes the guest's first disk, as requested", name)
			return nil
		}
	}
	return usagef("--boot-disk %s: no such disk; the source VM has %s", name, textfmt.Text(strings.Join(names, ", ")))
}

// findBootDisk moves another disk to the front if it is bootable and the description's first disk is not. UEFI tries
// all disks, so with UEFI this only matters for Windows, whose drivers are installed on the first disk.
func (m *importPlan) findBootDisk(ctx context.Context, d *domain.Domain, firmware string) {
	uefi := firmware == raftstate.FirmwareUEFI || firmware == "" && d.Firmware
	if m.spec.Kernel != "" || len(m.images) < 2 || uefi && d.System != domain.Windows {
		return
	}
	best, bestRank := 0, diskimage.NoBootCode
	for i := 0; i < len(m.images) && bestRank < diskimage.ActiveBootCode; i++ {
		rank := diskimage.NoBootCode
		switch boot := m.images[i].boot(ctx); {
		case boot == "" && i > 0:
		case boot == "", uefi && boot == diskimage.BootsBoth, boot == diskimage.BootsEFI && (uefi || i == 0 && firmware == ""):
			rank = diskimage.ActiveBootCode
		case !uefi:
			rank = m.images[i].bootCode(ctx)
		}
		if rank > bestRank {
			best, bestRank = i, rank
		}
		if i == 0 && d.Disks[0].Boots && rank != diskimage.NoBootCode {
			return
		}
	}
	if best > 0 {
		m.removeNote(domain.BootOrder)
		m.addNote(domain.BootOrder, "%s becomes the guest's first disk, because it is bootable and %s is not; --boot-disk overrides this", m.images[best].name, m.images[0].name)
		moveToFront(m.images, best)
		moveToFront(m.spec.Disks, best)
	}
}

// bootCode returns the disk's BIOS boot code. A disk that cannot be inspected before conversion is assumed to be
// bootable.
func (from sourceDisk) bootCode(ctx context.Context) diskimage.BootCode {
	if from.source == "" {
		return diskimage.NoBootCode
	}
	code, err := diskimage.FindBootCode(ctx, from.source, diskimage.Options{Format: from.format, Member: from.member})
	if err != nil {
		return diskimage.ActiveBootCode
	}
	return code
}

// planBoot chooses the firmware of a guest that does not boot a kernel directly: the requested one, or else that of the
// source VM.
func (m *importPlan) planBoot(ctx context.Context, d *domain.Domain, requested string) {
	m.removeNote(domain.BIOSBoot)
	switch {
	case requested != "":
		m.spec.Firmware = requested
	case m.spec.Kernel != "":
	case d.Firmware:
		m.spec.Firmware = raftstate.FirmwareUEFI
	case m.images[0].boot(ctx) == diskimage.BootsEFI: // e.g. the exporter omitted the firmware
		m.spec.Firmware = raftstate.FirmwareUEFI
		m.addNote(domain.BIOSBoot, "disk %s has an EFI partition and no BIOS boot code, so the guest boots with UEFI", m.images[0].name)
	default:
		m.spec.Firmware = raftstate.FirmwareBIOS
	}
	switch m.spec.Firmware {
	case raftstate.FirmwareUEFI:
		m.spec.Trust = raftstate.Trust{SecureBoot: d.SecureBoot && d.Firmware, TPM: d.TPM}
	case raftstate.FirmwareBIOS:
		m.remarks = slices.Insert(m.remarks, 0, d.WithBIOS())
		if i := slices.IndexFunc(m.remarks, func(l domain.Left) bool { return l.TPM }); i >= 0 {
			m.remarks[i].Why = "it is omitted, because only UEFI guests have a TPM: suspend BitLocker before migrating, or have the recovery key ready"
		}
	}
}

// boot returns the firmware that the disk can boot with, or "" if that is unknown before conversion.
func (from sourceDisk) boot(ctx context.Context) diskimage.Boot {
	if from.source == "" {
		return diskimage.BootsEmpty
	}
	boot, _ := diskimage.FindBoot(ctx, from.source, diskimage.Options{Format: from.format, Member: from.member})
	return boot
}

// checkBoot returns an error if the guest would not boot because its firmware differs from that of the source VM.
func (m *importPlan) checkBoot(ctx context.Context, d *domain.Domain) error {
	var why error
	switch {
	case m.spec.Kernel != "" || m.spec.CDROM.Drive: // with a CD-ROM, an OS is installed or repaired first
	case m.spec.Firmware == raftstate.FirmwareBIOS && d.Firmware && m.images[0].boot(ctx) == diskimage.BootsEFI:
		why = fmt.Errorf("disk %s has no BIOS boot code, so the guest would not boot: choose uefi with --firmware", m.images[0].name)
	case m.spec.Firmware == raftstate.FirmwareUEFI && !d.Firmware:
		for _, from := range m.images {
			switch boot := from.boot(ctx); {
			case boot == diskimage.BootsNoEFI && why == nil:
				why = fmt.Errorf("disk %s has no EFI partition, so the guest would not boot: %s", from.name, domain.BootAdvice(d.System))
			case boot != diskimage.BootsNoEFI && boot != diskimage.BootsEmpty:
				return nil
			}
		}
	case m.spec.Firmware == raftstate.FirmwareBIOS && m.images[0].bootCode(ctx) == diskimage.NoBootCode:
		m.noBootLoader = true
		m.addAction("boot disk", "disk %s has no BIOS boot code: choose another with --boot-disk, or install a boot loader", m.images[0].name)
	}
	if why != nil {
		m.addAction("firmware", "%v", why)
	}
	return why
}
