package main

import (
	"github.com/spf13/pflag"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// trustFlags adds the flags for Secure Boot and the TPM.
func trustFlags(f *pflag.FlagSet, t *raftstate.Trust) {
	f.BoolVar(&t.SecureBoot, "secure-boot", false, "enable Secure Boot, which boots only Microsoft-signed programs; --secure-boot=false disables it")
	f.BoolVar(&t.TPM, "tpm", false, "add a TPM 2.0; requires the swtpm package on each host")
	f.BoolVar(&t.FollowFirmware, "follow-firmware", false, "with a TPM: use the host's current firmware at each cold boot instead of keeping the measured version")
}

// applyTrustFlags returns a guest's current settings with the given flags applied.
func applyTrustFlags(current, options raftstate.Trust, given func(name string) bool) raftstate.Trust {
	if given("secure-boot") {
		current.SecureBoot = options.SecureBoot
	}
	if given("tpm") {
		current.TPM = options.TPM
	}
	if given("follow-firmware") {
		current.FollowFirmware = options.FollowFirmware
	}
	return current
}
