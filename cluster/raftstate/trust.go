package raftstate

import (
	"errors"
	"strings"
)

// Trust holds a guest's Secure Boot and TPM settings.
type Trust struct {
	// SecureBoot boots only binaries that are signed by Microsoft, or by a signer that the guest has enrolled in its
	// UEFI variables.
	SecureBoot bool `json:"secure_boot,omitempty"`
	// TPM gives the guest a TPM 2.0. Its state is stored on the firmware's disk (see AllDisks).
	TPM bool `json:"tpm,omitempty"`
	// FollowFirmware makes a guest with a TPM use its host's firmware at each cold start, as other guests do. Otherwise
	// the guest keeps the firmware that its TPM has measured.
	FollowFirmware bool `json:"follow_firmware,omitempty"`
}

// TPMBytes is the extra space on the firmware's disk for the TPM's state.
const TPMBytes = 1 << 20

// firmwareDisk returns the spec of the firmware's disk. A TPM may have been added later, so the size without one is
// listed in Grown.
func (s Spec) firmwareDisk() DiskSpec {
	if s.Trust.TPM {
		return DiskSpec{SizeBytes: FirmwareBytes + TPMBytes, Grown: []uint64{FirmwareBytes}, Shifted: s.FirmwareShifted}
	}
	return DiskSpec{SizeBytes: FirmwareBytes, Shifted: s.FirmwareShifted}
}

func (s Spec) checkTrust() error {
	switch t := s.Trust; {
	case t != Trust{} && s.Firmware == "":
		return errors.New("trust: Secure Boot and a TPM are for guests with firmware = \"uefi\"")
	case t.FollowFirmware && !t.TPM:
		return errors.New("trust: follow_firmware is for guests with a TPM; all others take their host's firmware anyway")
	}
	return nil
}

// setTrust replaces s.Trust, unless t is nil.
func (s *Spec) setTrust(t *Trust) (refused string) {
	if t == nil {
		return ""
	}
	if s.Trust.TPM && !t.TPM {
		return "a TPM can't be taken away: the keys that the guest has in it would be lost"
	}
	s.Trust = *t
	return ""
}

// Description returns a human-readable description.
func (t Trust) Description() string {
	var all []string
	if t.SecureBoot {
		all = append(all, "Secure Boot")
	}
	if t.TPM {
		all = append(all, "a TPM")
	}
	if t.FollowFirmware {
		all = append(all, "its host's firmware")
	}
	if len(all) == 0 {
		return "no Secure Boot"
	}
	return strings.Join(all, " and ")
}
