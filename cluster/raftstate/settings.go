package raftstate

import (
	"cmp"
	"fmt"
	"slices"
)

// setting is a command with which an operator changes a guest's Spec.
type setting struct {
	level    int // the lowest cluster level that supports it
	apply    func(*Assignment, Command) (refused string)
	inEffect func(*Assignment, Command) bool // reports whether the guest still has the command's value
}

var settings = map[Kind]setting{
	SetSlow: {1, setSlow, func(a *Assignment, c Command) bool {
		return a.Spec.DropReplicaMS == c.DropReplicaMS && a.Spec.MirrorAfterMS == c.MirrorAfterMS
	}},
	SetPanic: scalar(2, func(s *Spec, c Command) (*PanicPolicy, PanicPolicy, error) {
		return &s.OnPanic, c.OnPanic, CheckPanic(c.OnPanic)
	}),
	SetStop: scalar(2, func(s *Spec, c Command) (*uint32, uint32, error) { return &s.StopMS, c.StopMS, CheckStop(c.StopMS) }),
	SetMode: scalar(3, func(s *Spec, c Command) (*OutputMode, OutputMode, error) {
		return &s.Mode, c.Mode.Stored(), CheckOutputMode(c.Mode)
	}),
	SetPoweroff: scalar(4, func(s *Spec, c Command) (*PoweroffPolicy, PoweroffPolicy, error) {
		return &s.OnPoweroff, c.OnPoweroff.Stored(), CheckPoweroff(c.OnPoweroff)
	}),
	SetRestartDelay: scalar(5, func(s *Spec, c Command) (*uint32, uint32, error) {
		return &s.RestartDelayMS, c.RestartDelayMS, checkRestartDelay(c.RestartDelayMS)
	}),
	SetCPU:   {1, setCPU, func(a *Assignment, c Command) bool { return c.CPU != nil && *c.CPU == a.Spec.CPU }},
	SetAfter: {2, setStartAfter, func(a *Assignment, c Command) bool { return slices.Equal(c.StartAfter, a.Spec.StartAfter) }},
	SetHosts: {2, setHosts, func(a *Assignment, c Command) bool { return slices.Equal(c.Hosts, a.Spec.Hosts) }},
	SetSwitch: {2, setSwitch, func(a *Assignment, c Command) bool {
		return !slices.ContainsFunc(a.Spec.Nets, func(n NetSpec) bool { return n.SwitchControl != c.SwitchControl })
	}},
	SetCDROM:   {2, setCDROM, func(a *Assignment, c Command) bool { return a.Spec.CDROM.with(c.CDROM, c.Drive) == a.Spec.CDROM }},
	SetStorage: {5, setStorage, hasStorage},
	SetHardware: {3, setHardware, func(a *Assignment, c Command) bool {
		return len(c.Hardware.DropCards)+len(c.Hardware.DropDisks) > 0 || a.Numbered().reflects(c.Hardware) // renumbered devices cannot be compared
	}},
}

// scalar is a setting that replaces one field. bind returns the field, the value to store, and an error if that value
// is invalid.
func scalar[V comparable](level int, bind func(*Spec, Command) (*V, V, error)) setting {
	return setting{level, func(a *Assignment, c Command) string {
		field, value, err := bind(&a.Spec, c)
		if err != nil {
			return err.Error()
		}
		*field = value
		return ""
	}, func(a *Assignment, c Command) bool {
		field, value, _ := bind(&a.Spec, c)
		return *field == value
	}}
}

// IsSetting reports whether operators change a guest's Spec with commands of this kind.
func (k Kind) IsSetting() bool { return settings[k].apply != nil }

// Preview returns the Spec that would result from a setting's command, or why the command would be rejected. It skips
// the checks that involve other guests.
func (a Assignment) Preview(cmd Command) (_ Spec, refused string) {
	a, cmd.Term = a.Clone(), a.Term
	refused = applyToGuest(&a, cmd, 0)
	return a.Spec, refused
}

// checkPolicies is a part of Validate. Some of the errors may be nil.
func (s Spec) checkPolicies() []error {
	return []error{CheckPanic(cmp.Or(s.OnPanic, PanicRestart)), CheckPoweroff(s.OnPoweroff.Named()), CheckSlow(s.DropReplicaMS, s.MirrorAfterMS),
		checkRestartDelay(s.RestartDelayMS)}
}

// CheckPanic returns an error if p is empty or unknown.
func CheckPanic(p PanicPolicy) error {
	if p != PanicRestart && p != PanicStop && p != PanicKeep {
		return fmt.Errorf("on_panic = %q: restart, stop or keep", p)
	}
	return nil
}

// CheckDrop validates a Spec's DropReplicaMS.
func CheckDrop(ms uint32) error {
	if ms != 0 && ms < 1000 {
		return fmt.Errorf("drop_replica_ms = %d: at least 1000, or 0 for a guest that waits for its replica", ms)
	}
	return nil
}

// hardwareOnly returns the spec without the fields that may change while the guest's memory stays valid. A new field counts
// as hardware unless it is cleared here.
func (s Spec) hardwareOnly() Spec {
	s = s.Clone()
	s.Hosts, s.StartAfter, s.OnPanic, s.DropReplicaMS, s.StopMS, s.UserFiles, s.Test = nil, nil, "", 0, 0, false, false
	s.CPU.Policy, s.Clock, s.ClockOffset, s.CDROM = "", "", 0, s.CDROM.Empty()
	s.Trust.FollowFirmware, s.Mode, s.OnPoweroff, s.MirrorAfterMS, s.RestartDelayMS = false, "", "", 0, 0
	for i := range s.Disks {
		s.Disks[i].Grown, s.Disks[i].Since, s.Disks[i].Plug, s.Disks[i].Bus = nil, 0, 0, s.Disks[i].Bus.stored()
		s.Disks[i].Storage, s.Disks[i].ID, s.Disks[i].Shifted = "", 0, nil
	}
	s.BootDisk, s.NextDiskID, s.FirmwareShifted = nil, 0, nil
	for i := range s.Nets {
		s.Nets[i].Model, s.Nets[i].Untagged = s.Nets[i].Model.Stored(), false
		s.Nets[i].Bridge, s.Nets[i].SwitchControl, s.Nets[i].Pulled, s.Nets[i].Plug, s.Nets[i].VLAN = "", false, false, 0, 0
	}
	return s
}
