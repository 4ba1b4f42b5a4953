package raftstate

import "slices"

// Connected returns the NICs whose virtual cable is connected.
func (s Spec) Connected() []NetSpec {
	return slices.DeleteFunc(slices.Clone(s.Nets), func(n NetSpec) bool { return n.Pulled })
}

// setSwitch sets SwitchControl on all of the guest's NICs.
func setSwitch(a *Assignment, cmd Command) string {
	if len(a.Spec.Nets) == 0 {
		return "the guest has no network card"
	}
	a.Spec.Nets = slices.Clone(a.Spec.Nets) // callers may still share the old slice
	for i := range a.Spec.Nets {
		a.Spec.Nets[i].SwitchControl = cmd.SwitchControl
	}
	return ""
}
