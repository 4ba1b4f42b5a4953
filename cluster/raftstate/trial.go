package raftstate

import "regexp"

// TrialKernel is what the guest of a trial boots.
const TrialKernel = "builtin:ledger"

var trialName = regexp.MustCompile(`^qualify-[0-9a-f]{12}$`)

// IsTrialName says whether a guest of that name may be a trial.
func IsTrialName(guest string) bool { return trialName.MatchString(guest) }

// IsTrial says whether the guest is a trial: one that is made to be taken over again and again, while a pair of hosts is qualified. Its takeovers
// are ordered ones, which count against no host, and its disks are nobody's.
func (a Assignment) IsTrial() bool {
	return IsTrialName(a.Guest) && a.Spec.Test && a.Spec.Kernel == TrialKernel
}
