package raftstate

import (
	"errors"
	"strings"
)

// Trust is what a guest's firmware checks and measures.
type Trust struct {
	// SecureBoot lets only programs boot that Microsoft has signed, or whom the guest has added to its variables.
	SecureBoot bool `json:"secure_boot,omitempty"`
	// TPM gives the guest a TPM 2.0. Its state lies in the firmware's disk (AllDisks).
	TPM bool `json:"tpm,omitempty"`
	// FollowFirmware has a guest with a TPM take its host's firmware at each cold start, as other guests do. Without it the guest keeps the
	// firmware that its TPM has measured.
	FollowFirmware bool `json:"follow_firmware,omitempty"`
}

// TPMBytes is how much larger the firmware's disk is for a TPM.
const TPMBytes = 1 << 20

// firmwareDisk is the disk of the firmware. That of a guest which gets its TPM later has grown.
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

// setTrust gives a spec another Trust, if there is one.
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

// Words name it for people.
func (t Trust) Words() string {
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
