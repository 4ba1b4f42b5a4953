package profile

import (
	"fmt"
	"hash/fnv"
	"slices"

	"github.com/pollux-ha/pollux/vmm/cpu"
)

// Profile describes one host.
type Profile struct {
	Notes []string // free text: where the data comes from
	Processor
	KVM KVM
}

// Processor is what a CPU reports about itself, without a hypervisor.
type Processor struct {
	Brand     string
	Microcode string   // as in /proc/cpuinfo
	Bugs      []string // the kernel's names for its vulnerabilities, as in /proc/cpuinfo
	TSCKHz    int      // TSC frequency; 0 if unknown
	Registers []Value  // those of Own that could be read
	CPUID     []cpu.Leaf
}

// The host MSRs that determine what KVM can offer to guests (Intel SDM volume 4): the vulnerabilities that the CPU does
// not have, and its VMX capabilities.
const (
	ownArchCaps = 0x10a // IA32_ARCH_CAPABILITIES
	ownVMX2     = 0x48b // IA32_VMX_PROCBASED_CTLS2
	ownEPT      = 0x48c // IA32_VMX_EPT_VPID_CAP
)

// Own lists those MSRs.
var Own = []uint32{ownArchCaps, ownVMX2, ownEPT}

// register returns the value of a host MSR, or 0 if it is unknown.
func (p *Processor) register(index uint32) uint64 {
	for _, r := range p.Registers {
		if r.Index == index {
			return r.Value
		}
	}
	return 0
}

// KVM is what a host's KVM reports. Kernel is empty if nothing is known of it.
type KVM struct {
	Kernel       string // its release
	Parameters   []Parameter
	Capabilities []Capability // those that it has, by number
	CPUID        []cpu.Leaf   // KVM_GET_SUPPORTED_CPUID
	Features     []Value      // KVM_GET_MSR_FEATURE_INDEX_LIST, with the values from KVM_GET_MSRS
	MSRs         []MSR        // by index
}

// Parameter is a parameter of KVM's modules, such as kvm.ignore_msrs or kvm_intel.ept.
type Parameter struct{ Name, Value string }

// Capability is a nonzero result of KVM_CHECK_EXTENSION.
type Capability struct{ Number, Value int }

// Value is a register with its contents.
type Value struct {
	Index uint32
	Value uint64
}

// MSR describes how KVM handles a register of a new vCPU.
type MSR struct {
	Index    uint32
	Listed   bool // KVM_GET_MSR_INDEX_LIST names it
	Readable bool // KVM_GET_MSRS reads it
	Writable bool // KVM_SET_MSRS accepts the value that was read
	Value    uint64
}

// Capabilities that affect a guest's CPU model (include/uapi/linux/kvm.h, KVM_CAP_*).
const (
	capXCRs             = 56
	capTSCControl       = 60
	capTSCDeadline      = 72
	capHyperVSynIC      = 123
	capGetMSRFeatures   = 153
	capExceptionPayload = 164
	capHyperVEnforce    = 199
	capVMTSCControl     = 214
	capTripleFaultEvent = 218
)

// Capability returns the value of a capability, or 0 if KVM lacks it.
func (k *KVM) Capability(number int) int {
	for _, c := range k.Capabilities {
		if c.Number == number {
			return c.Value
		}
	}
	return 0
}

// MSR finds a register. One that was not probed is neither listed nor readable.
func (k *KVM) MSR(index uint32) MSR {
	if i, found := slices.BinarySearchFunc(k.MSRs, index, func(r MSR, index uint32) int {
		return int(int64(r.Index) - int64(index))
	}); found {
		return k.MSRs[i]
	}
	return MSR{Index: index}
}

// Host returns the cpu.Host that Pollux would detect on this host.
func (p *Profile) Host(name string) (cpu.Host, error) {
	k := &p.KVM
	if k.Kernel == "" {
		return cpu.Host{}, fmt.Errorf("the profile %s has no KVM half", name)
	}
	f := cpu.Facts{
		Brand: p.Brand, Microcode: p.Microcode, Kernel: k.Kernel, TSCKHz: p.TSCKHz,
		HyperV:     k.Capability(capHyperVSynIC) != 0 && k.Capability(capHyperVEnforce) != 0,
		TSCScaling: k.Capability(capTSCControl) != 0, TSCDeadline: k.Capability(capTSCDeadline) != 0,
	}
	if k.Capability(capGetMSRFeatures) != 0 {
		for _, v := range k.Features {
			if v.Index == cpu.MSRArchCaps {
				f.ArchCaps = v.Value
			}
		}
	}
	if k.Capability(capExceptionPayload) != 0 {
		f.Events |= cpu.ExceptionPayload
	}
	if k.Capability(capTripleFaultEvent) != 0 {
		f.Events |= cpu.TripleFault
	}
	for _, r := range cpu.MSRs {
		if m := k.MSR(r.Index); (m.Listed || r.Unlisted) && m.Readable && m.Writable {
			f.MSRs.Add(r.Index)
		}
	}
	sum := fnv.New32a()
	for _, r := range k.MSRs {
		if r.Listed {
			fmt.Fprintf(sum, "%x ", r.Index)
		}
	}
	f.MSRList = sum.Sum32()
	h, err := cpu.FromLeaves(k.CPUID, f)
	h.Name = name
	return h, err
}
