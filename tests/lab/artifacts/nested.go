package artifacts

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/pollux-ha/pollux/tools/emulated/emulator"
)

// HostVariable selects the kind of lab hosts.
const HostVariable = "POLLUX_LAB_HOST"

// Nested reports that hosts run on this machine's KVM, without the workarounds for emulators.
func Nested() bool { return os.Getenv(HostVariable) == "kvm" }

// NoXSAVE returns the kernel parameter that guests need on emulated AMD hosts, with a leading space.
func NoXSAVE() string {
	if Nested() {
		return ""
	}
	return " noxsave"
}

// NestedQEMU returns the installed QEMU for nested hosts, or why this machine can't run them.
func NestedQEMU() (q emulator.QEMU, err error) {
	if q.KVM, err = nestingModule(os.DirFS("/sys/module")); err != nil {
		return q, fmt.Errorf("HOST=kvm: %w", err)
	}
	device, err := os.OpenFile("/dev/kvm", os.O_RDWR, 0)
	if err != nil {
		return q, fmt.Errorf("HOST=kvm: %w: run as root, and pass the device into containers", err)
	}
	device.Close()
	q.Binary, err = Tool("qemu-system-x86_64")
	return q, err
}

func nestingModule(modules fs.FS) (string, error) {
	for module, paging := range map[string]string{"kvm_intel": "ept", "kvm_amd": "npt"} {
		if _, err := fs.Stat(modules, module); err != nil {
			continue
		}
		for _, parameter := range []string{"nested", paging} {
			value, _ := fs.ReadFile(modules, module+"/parameters/"+parameter) // a missing one is off
			if !bytes.ContainsAny(value, "Y1") {
				return "", fmt.Errorf("%[1]s has %[2]s turned off: stop all virtual machines, then run `modprobe -r %[1]s && modprobe %[1]s %[2]s=1`", module, parameter)
			}
		}
		return module, nil
	}
	return "", errors.New("neither kvm_intel nor kvm_amd is loaded: enable VT-x or AMD-V in the firmware and load the module, or omit HOST to emulate the hosts")
}
