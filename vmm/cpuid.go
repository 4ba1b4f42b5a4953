package vmm

import (
	"fmt"
	"hash/fnv"
	"os"
	"slices"
	"strings"

	"go.uber.org/zap"
	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/vmm/cpu"
	"github.com/pollux-ha/pollux/vmm/kvm"
)

// HostCPU returns the CPU features that this host and its kernel can offer to guests. It creates a temporary VM without
// memory, and takes about 10 ms.
func HostCPU() (cpu.Host, error) {
	sys, err := kvm.Open()
	if err != nil {
		return cpu.Host{}, err
	}
	defer sys.Close()
	if err := sys.Check(); err != nil {
		return cpu.Host{}, err
	}
	vm, err := sys.CreateVM()
	if err != nil {
		return cpu.Host{}, err
	}
	defer vm.Close()
	if err := vm.CreateIRQChip(); err != nil { // needed for the LAPIC's MSRs
		return cpu.Host{}, err
	}
	c, err := vm.CreateVCPU(0)
	if err != nil {
		return cpu.Host{}, err
	}
	defer c.Close()
	return probeCPU(sys, c)
}

// probeCPU implements HostCPU using the new vCPU c. It leaves the host's CPUID set in c.
func probeCPU(sys *kvm.System, c *kvm.VCPU) (cpu.Host, error) {
	supported, err := sys.SupportedCPUID()
	if err != nil {
		return cpu.Host{}, err
	}
	given := leaves(supported)
	f := cpu.Facts{
		TSCScaling:  sys.Extension(kvm.CapTSCControl) != 0,
		TSCDeadline: sys.Extension(kvm.CapTSCDeadlineTimer) != 0,
		HyperV:      sys.OffersHyperV(),
	}
	if f.TSCKHz, err = c.TSCKHz(); err != nil {
		return cpu.Host{}, err
	}
	if sys.Extension(kvm.CapGetMSRFeatures) != 0 {
		f.ArchCaps, _ = sys.FeatureMSR(cpu.MSRArchCaps)
	}
	if sys.Extension(kvm.CapExceptionPayload) != 0 {
		f.Events |= cpu.ExceptionPayload
	}
	if sys.Extension(kvm.CapTripleFaultEvent) != 0 {
		f.Events |= cpu.TripleFault
	}
	info := cpuInfo()
	f.Brand, f.Microcode = info["model name"], info["microcode"]
	f.Kernel = kernelRelease()
	first, err := cpu.FromLeaves(given, f)
	if err != nil {
		return cpu.Host{}, err
	}
	// Which MSRs exist can depend on the vCPU's CPUID.
	if err := c.SetCPUID(entries(first.Leaves(0, 1))); err != nil {
		return cpu.Host{}, err
	}
	if f.MSRs, f.MSRList, err = probeMSRs(sys, c); err != nil {
		return cpu.Host{}, err
	}
	return cpu.FromLeaves(given, f)
}

// leaves converts KVM's CPUID entries to cpu.Leaf values.
func leaves(answer []kvm.CPUIDEntry) []cpu.Leaf {
	out := make([]cpu.Leaf, len(answer))
	for i, e := range answer {
		out[i] = cpu.Leaf{
			Function: e.Function, Index: e.Index, Indexed: e.Flags&kvm.CPUIDIndexed != 0, EAX: e.EAX, EBX: e.EBX, ECX: e.ECX, EDX: e.EDX,
		}
	}
	return out
}

// entries is the inverse of leaves.
func entries(leaves []cpu.Leaf) []kvm.CPUIDEntry {
	out := make([]kvm.CPUIDEntry, len(leaves))
	for i, l := range leaves {
		out[i] = kvm.CPUIDEntry{Function: l.Function, Index: l.Index, EAX: l.EAX, EBX: l.EBX, ECX: l.ECX, EDX: l.EDX}
		if l.Indexed {
			out[i].Flags = kvm.CPUIDIndexed
		}
	}
	return out
}

// probeMSRs returns the checkpointed MSRs that this host's KVM can both read and write back. list is a digest of all
// MSRs that KVM lists.
func probeMSRs(sys *kvm.System, c *kvm.VCPU) (usable cpu.MSRSet, list uint32, err error) {
	listed, err := sys.MSRIndexes()
	if err != nil {
		return nil, 0, err
	}
	has := make(map[uint32]bool, len(listed))
	h := fnv.New32a()
	for _, i := range listed {
		has[i] = true
		fmt.Fprintf(h, "%x ", i)
	}
	for _, r := range cpu.MSRs {
		if (has[r.Index] || r.Unlisted) && msrRoundTrips(c, r.Index) {
			usable.Add(r.Index)
		}
	}
	return usable, h.Sum32(), nil
}

// msrRoundTrips reports whether KVM can read an MSR and accepts the value when it is written back.
func msrRoundTrips(c *kvm.VCPU, index uint32) bool {
	one := kvm.MSRs{N: 1}
	one.Entries[0].Index = index
	if n, err := c.GetMSRs(&one); err != nil || n != 1 {
		return false
	}
	if index == cpu.MSRTSC || index == cpu.MSRTSCDeadline {
		return true // writing these has side effects, and every KVM supports it
	}
	n, err := c.SetMSRs(&one)
	return err == nil && n == 1
}

// verifyMSRs checks again, on a vCPU with the guest's CPU model, that every checkpointed MSR can be read and written,
// and drops those that can't. If the guest needs one of them, that is an error now rather than at a failover.
func (m *Machine) verifyMSRs(c *kvm.VCPU) error {
	var lost []string
	m.msrs = slices.DeleteFunc(m.msrs, func(index uint32) bool {
		if msrRoundTrips(c, index) {
			return false
		}
		if r, _ := cpu.FindMSR(index); r.Needs != "-" {
			lost = append(lost, fmt.Sprintf("%s (%#x)", r.Name, index))
		}
		return true
	})
	if lost != nil {
		return fmt.Errorf("this host's KVM does not save and restore the registers %s of a guest with this CPU: %w", strings.Join(lost, ", "), ErrCPU)
	}
	return nil
}

// cpuInfo returns the fields of the first CPU in /proc/cpuinfo.
func cpuInfo() map[string]string {
	info := map[string]string{}
	b, err := os.ReadFile("/proc/cpuinfo")
	if err != nil {
		return info
	}
	first, _, _ := strings.Cut(string(b), "\n\n")
	for line := range strings.SplitSeq(first, "\n") {
		key, value, _ := strings.Cut(line, ":")
		info[strings.TrimSpace(key)] = strings.TrimSpace(value)
	}
	return info
}

func kernelRelease() string {
	var u unix.Utsname
	if unix.Uname(&u) != nil {
		return ""
	}
	return unix.ByteSliceToString(u.Release[:])
}

// chooseCPU selects the guest's CPU model, probing with the first vCPU: the configured model if this host can run it
// or, if none is configured, all of the host's features.
func (m *Machine) chooseCPU(sys *kvm.System, c *kvm.VCPU) error {
	host, err := probeCPU(sys, c)
	if err != nil {
		return fmt.Errorf("find out what CPU a guest can have: %w", err)
	}
	m.model = host.GuestModel()
	if m.cfg.CPU != nil {
		m.model = *m.cfg.CPU
	}
	if err := host.Check(&m.model); err != nil {
		return fmt.Errorf("this host %w: %w", err, ErrCPU)
	}
	m.digest = m.model.Digest()
	m.scaledTSC = !cpu.SameRate(m.model.TSCKHz, host.TSCKHz)
	if m.tscKHz = m.model.TSCKHz; m.tscKHz == 0 {
		m.tscKHz = host.TSCKHz
	}
	for _, r := range cpu.MSRs {
		if host.MSRs.Has(r.Index) && r.WantedBy(m.model.Features) {
			m.msrs = append(m.msrs, r.Index)
		}
	}
	if m.model.HyperV {
		for _, r := range cpu.HyperVMSRs {
			m.msrs = append(m.msrs, r.Index)
		}
	}
	for bit, c := range map[cpu.Events]kvm.Cap{cpu.ExceptionPayload: kvm.CapExceptionPayload, cpu.TripleFault: kvm.CapTripleFaultEvent} {
		if m.model.Events&bit == 0 {
			continue
		}
		if err := m.vm.EnableCap(c, 1); err != nil {
			return fmt.Errorf("enable KVM's reporting of all pending events: %w", err)
		}
	}
	return nil
}

// hideCounters hides the performance counters from the guest, because checkpoints don't include them. CPUID is enough
// to hide Intel's, but AMD's first four exist without a CPUID flag. The guest reads them as 0, and writes are dropped.
// Linux before 5.10 can't do this, which is no reason not to run the guest.
func (m *Machine) hideCounters() {
	if m.vm.DisablePMU() {
		return
	}
	if err := m.vm.TrapAMDCounters(); err != nil {
		m.log.Warn("the guest may use performance counters, which it loses with this host", zap.Error(err))
	}
}

// applyCPUModel configures a new vCPU as the chosen CPU model.
func (v *vcpu) applyCPUModel() error {
	m := v.m
	if m.scaledTSC {
		if err := v.kvm.SetTSCKHz(m.tscKHz); err != nil {
			return fmt.Errorf("scale the guest's time stamp counter: %w", err)
		}
	}
	if err := v.kvm.SetCPUID(entries(m.model.Leaves(v.id, m.cfg.CPUs))); err != nil {
		return err
	}
	if m.model.HyperV {
		if err := v.kvm.EnableHyperV(); err != nil {
			return err
		}
	}
	if err := v.kvm.SetUpMCE(cpu.MCEBanks); err != nil {
		return err
	}
	if m.model.Features.Has("arch_capabilities") {
		if err := setMSR(v.kvm, cpu.MSRArchCaps, m.model.ArchCaps); err != nil {
			return err
		}
	}
	if err := setMSR(v.kvm, cpu.MSRMiscEnable, cpu.MiscEnable); err != nil {
		return err
	}
	if v.id == 0 {
		if err := m.verifyMSRs(v.kvm); err != nil {
			return err
		}
	}
	v.state.msrs.N = uint32(len(m.msrs))
	for i, index := range m.msrs {
		v.state.msrs.Entries[i].Index = index
	}
	return nil
}

// CPU returns the guest's CPU model.
func (m *Machine) CPU() cpu.Model { return m.model }
