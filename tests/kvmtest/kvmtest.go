// Package kvmtest reports whether tests can run guests on this machine.
package kvmtest

import (
	"errors"
	"os"

	"github.com/pollux-ha/pollux/tools/emulated/control"
	"github.com/pollux-ha/pollux/vmm/kvm"
)

// errPVM is why a machine with kvm_pvm runs no tests: that module needs no CPU with virtualization support, and runs
// only guests made for it. Pollux' own guest is one. Guests that check what KVM does with their vCPUs fail there.
var errPVM = errors.New("kvm_pvm is no kvm_intel or kvm_amd")

// Check is nil where there is an ordinary KVM that Pollux can use.
func Check() error {
	if kvm.Simulated {
		return errors.New("this build simulates KVM")
	}
	if _, err := os.Stat("/sys/module/kvm_pvm"); err == nil {
		return errPVM
	}
	return kvm.Check()
}

// Emulated reports whether this machine is one of the lab's emulated hosts, which tests may damage.
func Emulated() bool {
	_, err := os.Stat(control.SetupFile)
	return err == nil
}
