package raftstate

import "slices"

// Connected are the network cards that have a cable.
func (s Spec) Connected() []NetSpec {
	return slices.DeleteFunc(slices.Clone(s.Nets), func(n NetSpec) bool { return n.Pulled })
}

// setSwitch changes whether the guest's network cards let frames pass that switches act upon.
func setSwitch(a *Assignment, cmd Command) string {
	if len(a.Spec.Nets) == 0 {
		return "the guest has no network card"
	}
	a.Spec.Nets = slices.Clone(a.Spec.Nets) // copies that were handed out must not change
	for i := range a.Spec.Nets {
		a.Spec.Nets[i].SwitchControl = cmd.SwitchControl
	}
	return ""
}
