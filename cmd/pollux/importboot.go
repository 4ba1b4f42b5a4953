package main

import (
	"context"
	"fmt"
	"slices"

	"github.com/pollux-ha/pollux/cluster/pact"
	"github.com/pollux-ha/pollux/internal/tools/v2v/diskimage"
	"github.com/pollux-ha/pollux/internal/tools/v2v/domain"
)

// planBoot chooses the firmware of a guest that boots no kernel: the one that was asked for, or else that of the source VM.
func (m *move) planBoot(ctx context.Context, d *domain.Domain, asked string) {
	m.left = slices.DeleteFunc(m.left, func(l domain.Left) bool { return l.What == domain.BIOSBoot })
	switch {
	case asked != "":
		m.spec.Firmware = asked
	case m.spec.Kernel != "":
	case d.Firmware:
		m.spec.Firmware = pact.FirmwareUEFI
	case m.images[0].boot(ctx) == diskimage.BootsEFI: // as where an exporter has left the firmware out
		m.spec.Firmware = pact.FirmwareUEFI
		m.leave(domain.BIOSBoot, "disk %s has an EFI partition and no BIOS boot code, so the guest boots with UEFI, from EFI/BOOT/BOOTX64.EFI", m.images[0].name)
	default:
		m.spec.Firmware = pact.FirmwareBIOS
	}
	switch m.spec.Firmware {
	case pact.FirmwareUEFI:
		m.spec.Trust = pact.Trust{SecureBoot: d.SecureBoot && d.Firmware, TPM: d.TPM}
	case pact.FirmwareBIOS:
		m.left = slices.Insert(m.left, 0, d.WithBIOS())
		if i := slices.IndexFunc(m.left, func(l domain.Left) bool { return l.Why == domain.NewTPM }); i >= 0 {
			m.left[i].Why = "it is omitted, because only UEFI guests have a TPM: suspend BitLocker before migrating, or have the recovery key ready"
		}
	}
}

// boot is what the disk can boot with; empty: that can't be seen before it is read.
func (from image) boot(ctx context.Context) diskimage.Boot {
	if from.source == "" {
		return diskimage.BootsEmpty
	}
	boot, _ := diskimage.FindBoot(ctx, from.source, diskimage.Options{Format: from.format, Member: from.member})
	return boot
}

// checkBoot says why a guest would not boot with another firmware than its source VM has.
func (m *move) checkBoot(ctx context.Context, d *domain.Domain) error {
	var why error
	switch {
	case m.spec.Kernel != "" || m.spec.CDROM.Drive: // with a drive, a system is installed or repaired first
	case m.spec.Firmware == pact.FirmwareBIOS && d.Firmware && m.images[0].boot(ctx) == diskimage.BootsEFI:
		why = fmt.Errorf("disk %s has no BIOS boot code, so the guest would not boot: omit --firmware", m.images[0].name)
	case m.spec.Firmware == pact.FirmwareUEFI && !d.Firmware:
		for _, from := range m.images {
			switch boot := from.boot(ctx); {
			case boot == diskimage.BootsNoEFI && why == nil:
				why = fmt.Errorf("disk %s has no EFI partition, so the guest would not boot: %s", from.name, domain.BootAdvice(d.System))
			case boot != diskimage.BootsNoEFI && boot != diskimage.BootsEmpty:
				return nil
			}
		}
	}
	if why != nil {
		m.leave("firmware", "%v", why)
	}
	return why
}
