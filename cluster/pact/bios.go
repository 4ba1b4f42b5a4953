package pact

import (
	"errors"
	"fmt"
)

// FirmwareBIOS is a legacy BIOS: SeaBIOS as the distribution packages it.
const FirmwareBIOS = "bios"

// Level is the cluster level that the values of the spec's older fields need.
func (s Spec) Level() int {
	if s.Firmware == FirmwareBIOS {
		return 4
	}
	return 1
}

// NeedsSATA reports whether a new guest's CD-ROM drives are on SATA by default. Windows Setup reads no others, and a BIOS boots from no others.
func (s Spec) NeedsSATA() bool { return s.CPU.HyperV || s.Firmware == FirmwareBIOS }

func (s Spec) checkBIOS() error {
	if s.Firmware != FirmwareBIOS {
		return nil
	}
	if s.Trust != (Trust{}) {
		return errors.New("trust: Secure Boot and a TPM are for guests with firmware = \"uefi\"")
	}
	if len(s.Disks) > 0 {
		if logical, _ := s.Disks[0].Blocks(); logical != SectorBytes {
			return fmt.Errorf("disk 0: a BIOS boots only from logical blocks of %d bytes: use firmware = \"uefi\" for blocks of %d", SectorBytes, logical)
		}
	}
	return nil
}
