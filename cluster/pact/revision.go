package pact

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
)

// HardwareRevision changes whenever the guest's hardware or its pending changes are edited, or its disks or NICs are renumbered. Failovers and
// hot plug steps keep it. The state machine compares it, so every version must compute the same value.
func (a Assignment) HardwareRevision() string {
	s := a.Numbered()
	h := Hardware{
		MemoryBytes: s.MemoryBytes, CPUs: s.CPUs, Firmware: s.Firmware, BootDisk: s.BootDisk, AddDisks: s.Disks, AddCards: s.Nets,
		DropCards: a.Waiting.DropCards, DropDisks: a.Waiting.DropDisks, Clock: s.Clock, Identity: &s.Identity, Trust: &s.Trust, Screen: &s.Screen,
	}.unplugged()
	for i := range h.AddDisks {
		h.AddDisks[i].Since = 0
	}
	text, _ := json.Marshal(h) // it has only strings, numbers and flags
	return fmt.Sprintf("%.8x", sha256.Sum256(fmt.Append(text, a.Created)))
}

// Outdated reports that a revision is given and is not the current one.
func (a Assignment) Outdated(revision string) bool {
	return revision != "" && revision != a.HardwareRevision()
}
