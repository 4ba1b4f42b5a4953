package main

import (
	"context"
	"fmt"
	"slices"

	"github.com/pollux-ha/pollux/internal/tools/v2v/diskimage"
	"github.com/pollux-ha/pollux/internal/tools/v2v/domain"
)

// planBoot looks whether a machine that boots through a BIOS at home has a disk that UEFI can boot from. It says why the import has to be refused,
// or nothing.
func (m *move) planBoot(ctx context.Context) error {
	i := slices.IndexFunc(m.left, func(l domain.Left) bool { return l.What == domain.BIOSBoot })
	if i < 0 {
		return nil
	}
	without := ""
	for _, from := range m.images {
		if from.source == "" {
			continue
		}
		boot, _ := diskimage.FindBoot(ctx, from.source, diskimage.Options{Format: from.format, Member: from.member})
		switch {
		case boot == "": // nobody sees it before the disk is read
			return nil
		case boot == diskimage.BootsEFI:
			m.left[i].Why = "the guest boots with UEFI. Disk " + from.name + " has an EFI partition, which must contain the boot loader as EFI/BOOT/BOOTX64.EFI"
			return nil
		case boot == diskimage.BootsNoEFI && without == "":
			without = from.name
		}
	}
	if without == "" || m.spec.CDROM.Drive { // a system is installed or repaired first
		return nil
	}
	how := m.left[i].Why
	m.left[i].Why = fmt.Sprintf("disk %s has no EFI partition, so the VM cannot be imported: %s", without, how)
	return fmt.Errorf("disk %s has no EFI partition, so the guest would not boot: %s", without, how)
}
