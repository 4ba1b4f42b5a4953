package hostrules

import (
	"fmt"
	"strings"

	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/tools/qualify"
	"github.com/pollux-ha/pollux/vmm/kvm"
)

// KVM describes the host's KVM support.
type KVM struct {
	State KVMState
	// Detail is the error behind the state.
	Detail string
	// Module is the loaded module, such as "kvm_intel" or "kvm_amd", or empty if there is none.
	Module string
	// Flag is true if the CPU has the flag "vmx" or "svm". Vendor is as in /proc/cpuinfo.
	Flag       bool
	Vendor     string
	Hypervisor string // empty on bare metal
	// Report is the result of probing KVM, or nil if there is none.
	Report *kvm.Report
	// NoPaging is true if nested paging is disabled (module parameter ept or npt).
	NoPaging bool
}

// KVMState is the result of trying to use /dev/kvm.
type KVMState int

// The states.
const (
	KVMWorks     KVMState = iota
	KVMMissing            // there is no /dev/kvm
	KVMForbidden          // this user may not open it
	KVMBusy               // another hypervisor is using hardware virtualization
	KVMFails              // any other error; see Detail
)

var (
	kvmQuestion          = qualify.Question{ID: "kvm.device", Area: AreaKVM, Title: "/dev/kvm"}
	capabilitiesQuestion = qualify.Question{ID: "kvm.capabilities", Area: AreaKVM, Title: "Capabilities"}
	pagingQuestion       = qualify.Question{ID: "kvm.paging", Area: AreaKVM, Title: "Nested paging (EPT/NPT)"}
)

// Works reports whether VMs can be created.
func (k KVM) Works() bool { return k.State == KVMWorks && k.Report != nil && k.Report.Err() == nil }

// Checks evaluates the KVM support.
func (k KVM) Checks() []qualify.Check {
	if k.State != KVMWorks {
		return []qualify.Check{k.device().Vital()}
	}
	return []qualify.Check{k.device().Vital(), k.capabilities().Vital(), k.paging()}
}

func (k KVM) module() string {
	if likeIntel(k.Vendor) {
		return "kvm_intel"
	}
	return "kvm_amd"
}

func (k KVM) firmwareName() string {
	if k.module() == "kvm_intel" {
		return "Intel VT-x (also called VMX or Intel Virtualization Technology)"
	}
	return "AMD-V (also called SVM Mode)"
}

func (k KVM) device() qualify.Check {
	switch k.State {
	case KVMWorks:
		seen := "accessible"
		if k.Module != "" {
			seen += "; module " + k.Module
		}
		return kvmQuestion.Passed(seen)
	case KVMForbidden:
		return kvmQuestion.NotDone("permission denied for this user", "Run pollux qualify as root, as the daemon does.")
	case KVMBusy:
		return kvmQuestion.Failed("another hypervisor is using hardware virtualization", "Stop and disable VirtualBox, VMware or any other hypervisor, and unload its modules.")
	case KVMFails:
		return kvmQuestion.Failed("KVM does not work: "+k.Detail, "Check the kernel log for KVM messages (dmesg | grep -i kvm).")
	}
	switch {
	case !k.Flag && k.Hypervisor != "":
		return kvmQuestion.Failed(fmt.Sprintf("not found: this is a %s virtual machine without nested virtualization", k.Hypervisor),
			"Qualify the physical server that will run guests. For evaluation, enable nested virtualization for this virtual machine.")
	case !k.Flag:
		return kvmQuestion.Failed("not found, and the CPU reports no virtualization support",
			fmt.Sprintf("Enable %s in the firmware setup, then power-cycle the host.", k.firmwareName()))
	case k.Module != "":
		return kvmQuestion.Failed(fmt.Sprintf("not found, although %s is loaded", k.Module),
			"If this is a container, pass the device through. Check the kernel log (dmesg | grep -i kvm).")
	}
	return kvmQuestion.Failed("not found; the CPU supports virtualization, but the kernel module is not loaded",
		fmt.Sprintf("As root: `modprobe %s`. If that fails, enable %s in the firmware setup, then power-cycle the host.", textfmt.Shell(k.module()), k.firmwareName()))
}

func (k KVM) capabilities() qualify.Check {
	if k.Report == nil {
		return capabilitiesQuestion.Failed("KVM is not responding: "+k.Detail, "Check the kernel log for KVM messages (dmesg | grep -i kvm).")
	}
	if err := k.Report.Err(); err != nil {
		var names []string
		for _, m := range k.Report.Missing {
			names = append(names, fmt.Sprintf("%s (%s)", m.Name, m.Why))
		}
		seen := "missing: " + strings.Join(names, ", ")
		if len(names) == 0 {
			seen = err.Error()
		}
		return capabilitiesQuestion.Failed(seen, "Use Linux 5.7 or later, with the distribution's own kvm_intel or kvm_amd.")
	}
	return capabilitiesQuestion.Passed(fmt.Sprintf("all required capabilities; up to %d vCPUs per guest", k.Report.MaxVCPUs))
}

func (k KVM) paging() qualify.Check {
	if k.NoPaging {
		return pagingQuestion.Warning(fmt.Sprintf("disabled: guests run several times slower (parameter ept or npt of %s)", k.Module),
			fmt.Sprintf("Remove the parameter from /etc/modprobe.d and the kernel command line, then reload %s. CPUs from before 2009 lack this feature.", k.Module))
	}
	return pagingQuestion.Passed("in use")
}
