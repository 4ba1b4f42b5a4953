package raftstate

import (
	"bytes"
	"encoding/json"
)

// Unlike lists the differences that prevent a memory image taken with the other spec from resuming in a VM with this
// one.
func (s Spec) Unlike(other Spec) (parts []string) {
	a, b := s.machine(), other.machine()
	differ := func(name string, x, y any) {
		one, _ := json.Marshal(x) // cannot fail: specs are designed for JSON
		two, _ := json.Marshal(y)
		if !bytes.Equal(one, two) {
			parts = append(parts, name)
		}
	}
	differ("size of memory", a.MemoryBytes, b.MemoryBytes)
	differ("number of processors", a.CPUs, b.CPUs)
	differ("model of processor", a.CPU, b.CPU)
	differ("disks", Spec{Disks: a.Disks}, Spec{Disks: b.Disks})
	differ("network cards", Spec{Nets: a.Nets}, Spec{Nets: b.Nets})
	differ("identity", a.Identity, b.Identity)
	differ("Secure Boot or TPM", a.Trust, b.Trust)
	differ("screen", a.Screen, b.Screen)
	if len(parts) == 0 {
		differ("hardware", a, b)
	}
	return parts
}
