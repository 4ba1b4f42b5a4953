package raftstate

import (
	"errors"
	"fmt"
	"slices"
)

// FirmwareBIOS is a legacy BIOS: SeaBIOS as the distribution packages it.
const FirmwareBIOS = "bios"

// Level returns the cluster level that the spec's firmware and devices require.
func (s Spec) Level() int {
	if s.BootDisk != nil || s.HasEmulatedDevices() || slices.ContainsFunc(s.Nets, func(n NetSpec) bool { return n.SlotNumber != 0 }) {
		return 5
	}
	if s.Firmware == FirmwareBIOS {
		return 4
	}
	return 1
}

// NeedsSATA reports whether a new guest's CD-ROM drives default to SATA. Windows Setup can read only SATA drives, and a
// BIOS can boot only from those.
func (s Spec) NeedsSATA() bool { return s.CPU.HyperV || s.Firmware == FirmwareBIOS }

func (s Spec) checkBIOS() error {
	if s.Firmware != FirmwareBIOS {
		return nil
	}
	if s.Trust != (Trust{}) {
		return errors.New("trust: Secure Boot and a TPM are for guests with firmware = \"uefi\"")
	}
	if n := s.BootsFrom(); n >= 0 && n < len(s.Disks) {
		if logical, _ := s.Disks[n].Blocks(); logical != SectorBytes {
			return fmt.Errorf("disk %d: a BIOS boots only from logical blocks of %d bytes: use firmware = \"uefi\" for blocks of %d", n, SectorBytes, logical)
		}
	}
	return nil
}
