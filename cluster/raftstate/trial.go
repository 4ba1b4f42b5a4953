package raftstate

import "regexp"

// TrialKernel is the kernel that a trial guest boots.
const TrialKernel = "builtin:ledger"

var trialName = regexp.MustCompile(`^qualify-[0-9a-f]{12}$`)

// IsTrialName reports whether the name has the form of a trial guest's name.
func IsTrialName(guest string) bool { return trialName.MatchString(guest) }

// IsTrial reports whether the guest is a trial guest, which is created to fail over repeatedly while a pair of hosts is
// being qualified. Its failovers are deliberate and count against no host, and its disks hold no user data.
func (a Assignment) IsTrial() bool {
	return IsTrialName(a.Guest) && a.Spec.Test && a.Spec.Kernel == TrialKernel
}
