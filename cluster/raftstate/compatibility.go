package raftstate

import (
	"bytes"
	"encoding/json"
)

// HardwareDifferences lists the differences that prevent a memory image taken with the other spec from resuming in a VM
// with this one.
func (s Spec) HardwareDifferences(other Spec) (diffs []string) {
	a, b := s.hardwareOnly(), other.hardwareOnly()
	compare := func(name string, x, y any) {
		one, _ := json.Marshal(x) // cannot fail: specs are designed for JSON
		two, _ := json.Marshal(y)
		if !bytes.Equal(one, two) {
			diffs = append(diffs, name)
		}
	}
	compare("size of memory", a.MemoryBytes, b.MemoryBytes)
	compare("number of vCPUs", a.CPUs, b.CPUs)
	compare("CPU model", a.CPU, b.CPU)
	compare("disks", Spec{Disks: a.Disks}, Spec{Disks: b.Disks})
	compare("NICs", Spec{Nets: a.Nets}, Spec{Nets: b.Nets})
	compare("identity", a.Identity, b.Identity)
	compare("Secure Boot or TPM", a.Trust, b.Trust)
	compare("screen", a.Screen, b.Screen)
	if len(diffs) == 0 {
		compare("hardware", a, b)
	}
	return diffs
}
