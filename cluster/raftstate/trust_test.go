package raftstate

import (
	"slices"
	"strings"
	"testing"
)

func TestTrust(t *testing.T) {
	w := newWorld(t)
	a := w.must(toProtected...)
	for want, s := range map[string]Spec{"for guests with firmware": {Trust: Trust{SecureBoot: true}}, "for guests with a TPM": {Firmware: FirmwareUEFI, Trust: Trust{FollowFirmware: true}}} {
		if err := s.Validate(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: %v", s, err)
		}
	}

	a.Spec.Kernel, a.Spec.Firmware = "", FirmwareUEFI
	both := Trust{SecureBoot: true, TPM: true}
	runs, refused := a.With(Hardware{Trust: &both})
	if refused != "" || runs.Spec.Trust != (Trust{}) || waits(runs) != "firmware with Secure Boot and a TPM" {
		t.Fatalf("a guest that runs has %+v, and %q waits: %s", runs.Spec.Trust, waits(runs), refused)
	}
	next := runs.Next()
	if d := next.AllDisks()[next.FirmwareIndex()]; d.SizeBytes != FirmwareBytes+TPMBytes || !slices.Equal(d.Grown, []uint64{FirmwareBytes}) {
		t.Errorf("its copies have to grow with the TPM, and are not cut off: %+v", d)
	}
	if len(next.HardwareDifferences(a.Spec)) != 1 {
		t.Errorf("a memory of the time before does not fit for %q", next.HardwareDifferences(a.Spec))
	}
	a.Spec = next
	if _, refused := a.With(Hardware{Trust: &Trust{SecureBoot: true}}); !strings.Contains(refused, "can't be taken away") {
		t.Errorf("without its TPM: %q", refused)
	}
	if off, refused := a.With(Hardware{Trust: &Trust{TPM: true}}); refused != "" || off.Next().Trust.SecureBoot {
		t.Errorf("without Secure Boot: %q", refused)
	}
}
