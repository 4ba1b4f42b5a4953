package raftstate

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"slices"
)

// HardwareRevision returns a hash that changes whenever the guest's hardware or its pending changes are edited, or its
// disks or NICs are renumbered. Failovers and hot plug steps do not change it. The state machine compares it, so every
// version must compute the same value.
func (a Assignment) HardwareRevision() string {
	s := a.Numbered()
	h := Hardware{
		MemoryBytes: s.MemoryBytes, CPUs: s.CPUs, Firmware: s.Firmware, BootDisk: s.BootDisk, AddDisks: s.Disks, AddCards: s.Nets,
		DropCards: a.Waiting.DropCards, DropDisks: a.Waiting.DropDisks, Clock: s.Clock, Identity: &s.Identity, Trust: &s.Trust, Screen: &s.Screen,
	}.unplugged()
	for i := range h.AddDisks {
		h.AddDisks[i].Since = 0
	}
	text, _ := json.Marshal(h) // cannot fail: h has only strings, numbers and booleans
	return fmt.Sprintf("%.8x", sha256.Sum256(fmt.Append(text, a.Created)))
}

// Outdated reports whether revision is set and differs from the current HardwareRevision.
func (a Assignment) Outdated(revision string) bool {
	return revision != "" && revision != a.HardwareRevision()
}

// Revision returns a hash of the current value of the setting that commands of kind k replace. Every version must
// compute the same value.
func (a Assignment) Revision(k Kind) string {
	var value any
	switch s := a.Spec; k {
	case SetHardware:
		return a.HardwareRevision()
	case SetSlow:
		value = []uint32{s.DropReplicaMS, s.MirrorAfterMS}
	case SetPanic:
		value = s.OnPanic
	case SetStop:
		value = s.StopMS
	case SetMode:
		value = s.Mode
	case SetPoweroff:
		value = s.OnPoweroff
	case SetRestartDelay:
		value = s.RestartDelayMS
	case SetCPU:
		value = []any{s.CPU.Policy, s.CPU.HyperV}
	case SetAfter:
		value = s.StartAfter
	case SetHosts:
		value = s.Hosts
	case SetSwitch:
		value = slices.ContainsFunc(s.Nets, func(n NetSpec) bool { return n.SwitchControl })
	case SetCDROM:
		value = []string{s.CDROM.Medium, s.CDROM.Second.Medium}
	default:
		return ""
	}
	return fmt.Sprintf("%.8x", sha256.Sum256(fmt.Appendf(nil, "%v/%d", value, a.Created)))
}

// Level returns the cluster level that the command's Revision requires. Its kind and other fields have their own
// levels.
func (c Command) Level() int {
	if c.Revision != "" && c.Kind != SetHardware {
		return 6
	}
	return 1
}

// checkRevision refuses a command that is based on an earlier value of its setting.
func (a Assignment) checkRevision(c Command) (refused string) {
	switch {
	case c.Kind == SetHardware && a.Outdated(c.Revision):
		return "the guest's hardware was changed meanwhile"
	case c.Revision != "" && c.Revision != a.Revision(c.Kind):
		return "the setting was changed meanwhile"
	}
	return ""
}
