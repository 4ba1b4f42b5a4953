package boot

import (
	"bytes"
	"testing"
)

// Only the hot-plug slots are declared. A NIC in a numbered slot would get a different name in the guest.
func TestOnlyFreeSlotsAreOffered(t *testing.T) {
	b := dsdt(ACPIConfig{CPUs: 1, FirstSlot: 8})
	if n := bytes.Count(b, []byte("_SUN")); n != 23 || bytes.Count(b, []byte("_EJ0")) != n || bytes.Contains(b, []byte("SL07")) || !bytes.Contains(b, []byte("SL30")) {
		t.Errorf("%d slots, want those from 8 to 30", n)
	}
}

// TestNothingIsOfferedForHotPlug in a machine without hot-plug slots: an operating system treats a device with one of
// these methods or objects as removable (ACPI 6.3, 6.3), and no event could notify it of a change.
func TestNothingIsOfferedForHotPlug(t *testing.T) {
	b := dsdt(ACPIConfig{CPUs: MaxCPUs})
	for _, name := range []string{"_EJ0", "_EJD", "_RMV", "_LCK", "_OST", "_SUN", "PCNT"} {
		if bytes.Contains(b, []byte(name)) {
			t.Errorf("the DSDT has %s", name)
		}
	}
	if n := bytes.Count(b, []byte("_OSC")); n != 1 {
		t.Errorf("%d methods _OSC, of which the only one gives no hot-plug control", n)
	}
}

func TestANumberedSlotIsNotRemovable(t *testing.T) {
	b := dsdt(ACPIConfig{CPUs: 1, SlotNumbers: []uint32{0, 192}})
	if bytes.Count(b, []byte("_SUN")) != 1 || !bytes.Contains(b, []byte("_ADR\x0c\x00\x00\x02\x00\x08_SUN\x0a\xc0")) || bytes.Contains(b, []byte("_EJ0")) {
		t.Error("the DSDT does not just call slot 2 number 192")
	}
}
