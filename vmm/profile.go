package vmm

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/vmm/cpu"
	"github.com/pollux-ha/pollux/vmm/cpu/profile"
	"github.com/pollux-ha/pollux/vmm/kvm"
)

// cpuid executes the CPUID instruction.
func cpuid(function, index uint32) (eax, ebx, ecx, edx uint32)

// Profile collects what this host's CPU and KVM report, in a form that users can submit and that becomes a test case
// (package profile). It creates a temporary VM without memory. If KVM can't be queried, it returns a profile of the CPU
// alone, and the error.
func Profile() (*profile.Profile, error) {
	defer pinToFirstCPU()()
	p := &profile.Profile{Processor: profile.Processor{CPUID: profile.CPUID(cpuid)}}
	info := cpuInfo()
	p.Brand, p.Microcode, p.Bugs = info["model name"], info["microcode"], strings.Fields(info["bugs"])
	p.Registers = hostMSRs()
	if err := profileKVM(p); err != nil {
		p.KVM = profile.KVM{}
		return p, fmt.Errorf("find out what KVM gives to guests: %w", err)
	}
	return p, nil
}

// pinToFirstCPU pins the caller to one CPU until done is called. A host may have two kinds of cores, and a profile must
// describe one.
func pinToFirstCPU() (done func()) {
	runtime.LockOSThread()
	var all, one unix.CPUSet
	if unix.SchedGetaffinity(0, &all) != nil {
		return runtime.UnlockOSThread
	}
	first := 0
	for !all.IsSet(first) {
		first++
	}
	one.Set(first)
	_ = unix.SchedSetaffinity(0, &one) // on failure, a hybrid CPU may yield a mixed profile
	return func() {
		_ = unix.SchedSetaffinity(0, &all)
		runtime.UnlockOSThread()
	}
}

// hostMSRs reads the host CPU's MSRs. That needs root and the msr kernel module; without them it returns nil.
func hostMSRs() (list []profile.Value) {
	f, err := os.Open("/dev/cpu/0/msr")
	if err != nil {
		return nil
	}
	defer f.Close()
	for _, index := range profile.Own {
		var b [8]byte
		if n, err := f.ReadAt(b[:], int64(index)); err == nil && n == len(b) {
			list = append(list, profile.Value{Index: index, Value: binary.LittleEndian.Uint64(b[:])})
		}
	}
	return list
}

func profileKVM(p *profile.Profile) error {
	sys, err := kvm.Open()
	if err != nil {
		return err
	}
	defer sys.Close()
	vm, err := sys.CreateVM()
	if err != nil {
		return err
	}
	defer vm.Close()
	if err := vm.CreateIRQChip(); err != nil {
		return err
	}
	c, err := vm.CreateVCPU(0)
	if err != nil {
		return err
	}
	defer c.Close()

	k := &p.KVM
	k.Kernel, k.Parameters = kernelRelease(), moduleParameters()
	for n := range 512 { // more than KVM defines
		if v := vm.Extension(kvm.Cap(n)); v != 0 {
			k.Capabilities = append(k.Capabilities, profile.Capability{Number: n, Value: v})
		}
	}
	supported, err := sys.SupportedCPUID()
	if err != nil {
		return err
	}
	k.CPUID = profile.Anonymous(leaves(supported))
	if p.TSCKHz, err = c.TSCKHz(); err != nil {
		return err
	}
	if sys.Extension(kvm.CapGetMSRFeatures) != 0 {
		features, err := sys.FeatureMSRs()
		if err != nil {
			return err
		}
		for _, index := range features {
			if v, ok := sys.FeatureMSR(index); ok {
				k.Features = append(k.Features, profile.Value{Index: index, Value: v})
			}
		}
	}
	// Which MSRs a vCPU has can depend on its CPUID.
	host, err := cpu.FromLeaves(k.CPUID, cpu.Facts{TSCKHz: p.TSCKHz})
	if err != nil {
		return err
	}
	if err := c.SetCPUID(entries(host.Leaves(0, 1))); err != nil {
		return err
	}
	k.MSRs, err = profileMSRs(sys, c)
	return err
}

// profileMSRs probes the MSRs that KVM lists and those that a checkpoint includes.
func profileMSRs(sys *kvm.System, c *kvm.VCPU) ([]profile.MSR, error) {
	listed, err := sys.MSRIndexes()
	if err != nil {
		return nil, err
	}
	var all []profile.MSR
	for _, index := range listed {
		all = append(all, profile.MSR{Index: index, Listed: true})
	}
	for _, r := range cpu.MSRs {
		if !slices.Contains(listed, r.Index) {
			all = append(all, profile.MSR{Index: r.Index})
		}
	}
	for i := range all {
		r := &all[i]
		one := kvm.MSRs{N: 1}
		one.Entries[0].Index = r.Index
		n, err := c.GetMSRs(&one)
		r.Readable = err == nil && n == 1
		r.Writable = r.Readable && msrRoundTrips(c, r.Index)
		if _, carried := cpu.FindMSR(r.Index); carried && r.Readable && r.Index != cpu.MSRTSC {
			r.Value = one.Entries[0].Value // the other values are clocks, or private
		}
	}
	slices.SortFunc(all, func(a, b profile.MSR) int { return cmp.Compare(a.Index, b.Index) })
	return slices.CompactFunc(all, func(a, b profile.MSR) bool { return a.Index == b.Index }), nil
}

// moduleParameters returns the parameters of the KVM modules that this user may read.
func moduleParameters() []profile.Parameter {
	var list []profile.Parameter
	for _, module := range []string{"kvm", "kvm_intel", "kvm_amd"} {
		files, _ := filepath.Glob(filepath.Join("/sys/module", module, "parameters", "*"))
		for _, f := range files {
			b, err := os.ReadFile(f)
			if v := strings.TrimSpace(string(b)); err == nil && v != "" {
				list = append(list, profile.Parameter{Name: module + "." + filepath.Base(f), Value: v})
			}
		}
	}
	return list
}
