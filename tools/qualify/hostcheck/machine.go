package hostcheck

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"slices"
	"strings"

	"github.com/klauspost/cpuid/v2"
	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/cluster/host/memguard"
	"github.com/pollux-ha/pollux/tools/qualify"
	"github.com/pollux-ha/pollux/tools/qualify/hostrules"
	"github.com/pollux-ha/pollux/vmm"
	"github.com/pollux-ha/pollux/vmm/kvm"
)

// cpuInfo summarizes /proc/cpuinfo.
type cpuInfo struct {
	name, vendor string
	count        int
	flags        []string
	microcode    []string
}

func (s system) cpuInfo() (p cpuInfo) {
	for block := range strings.SplitSeq(s.text("proc/cpuinfo"), "\n\n") {
		f := fields(block, ":")
		if _, ok := f["processor"]; !ok {
			continue
		}
		p.count++
		p.name, p.vendor = cmp.Or(p.name, f["model name"]), cmp.Or(p.vendor, f["vendor_id"])
		if p.flags == nil {
			p.flags = strings.Fields(f["flags"])
		}
		if m := f["microcode"]; m != "" && !slices.Contains(p.microcode, m) {
			p.microcode = append(p.microcode, m)
		}
	}
	return p
}

func (p cpuInfo) has(flag string) bool { return slices.Contains(p.flags, flag) }

// hypervisor returns the name of the hypervisor that this host runs on, or "" on bare metal. signature is the
// hypervisor's CPUID signature.
func (s system) hypervisor(p cpuInfo, signature string) string {
	if !p.has("hypervisor") {
		return ""
	}
	names := map[string]string{
		"KVMKVMKVM": "KVM", "VMwareVMware": "VMware", "Microsoft Hv": "Hyper-V", "XenVMMXenVMM": "Xen",
		"TCGTCGTCGTCG": "QEMU (emulated)", "VBoxVBoxVBox": "VirtualBox", "bhyve bhyve ": "bhyve",
	}
	return cmp.Or(names[signature], s.text("sys/class/dmi/id/sys_vendor"), "an unknown hypervisor")
}

func signature() string { return cpuid.CPU.HypervisorVendorString }

// identity identifies this host for the report.
func (s system) identity(name, version string, p cpuInfo) qualify.Machine {
	hostname, _ := os.Hostname()
	release := fields(s.text("etc/os-release"), "=")
	id := func(file string) string { return s.text("sys/class/dmi/id", file) }
	return qualify.Machine{
		Name: cmp.Or(name, hostname, "this host"), Vendor: id("sys_vendor"), Product: id("product_name"), Serial: id("product_serial"),
		Firmware:  strings.TrimSpace(strings.Join([]string{id("bios_vendor"), id("bios_version"), id("bios_date")}, " ")),
		Processor: p.name, Processors: p.count, MemoryBytes: kib(fields(s.text("proc/meminfo"), ":")["MemTotal"]),
		Kernel: s.text("proc/sys/kernel/osrelease"), OperatingSystem: strings.Trim(release["PRETTY_NAME"], `"`), Version: version,
	}
}

func (s system) machine(hypervisor string) hostrules.Machine {
	m := hostrules.Machine{
		Release: s.text("proc/sys/kernel/osrelease"), Hypervisor: hypervisor,
		MemoryFailure: s.text("proc/sys/vm/memory_failure_recovery"), ZeroesPages: memguard.ZeroesDamagedPages(s.path()),
	}
	if err := unix.Access(s.path("dev/net/tun"), unix.R_OK|unix.W_OK); err != nil {
		m.NoTun = err.Error()
	}
	return m
}

func (s system) kvm(p cpuInfo, hypervisor string) hostrules.KVM {
	k := hostrules.KVM{Vendor: p.vendor, Hypervisor: hypervisor, Flag: p.has("vmx") || p.has("svm")}
	for _, module := range []string{"kvm_intel", "kvm_amd", "kvm_pvm"} {
		if s.exists("sys/module", module) {
			k.Module = module
			for _, parameter := range []string{"ept", "npt"} { // older kernels write 0
				off := s.text("sys/module", module, "parameters", parameter)
				k.NoPaging = k.NoPaging || off == "N" || off == "0"
			}
		}
	}
	r, err := kvm.Probe()
	k.Report = r
	if err != nil {
		k.State, k.Detail = kvmState(err), err.Error()
	}
	return k
}

func kvmState(err error) hostrules.KVMState {
	switch {
	case errors.Is(err, fs.ErrNotExist), errors.Is(err, unix.ENXIO), errors.Is(err, unix.ENODEV):
		return hostrules.KVMMissing
	case errors.Is(err, fs.ErrPermission):
		return hostrules.KVMForbidden
	case errors.Is(err, unix.EBUSY):
		return hostrules.KVMBusy
	}
	return hostrules.KVMFails
}

func (s system) cpu(p cpuInfo, hypervisor string, k hostrules.KVM) hostrules.CPU {
	f := hostrules.CPU{Name: p.name, Vendor: p.vendor, Count: p.count, Microcode: p.microcode, Hypervisor: hypervisor, Vulnerabilities: map[string]string{}}
	const dir = "sys/devices/system/cpu/vulnerabilities"
	for _, name := range s.names(dir) {
		f.Vulnerabilities[name] = s.text(dir, name)
	}
	if k.Works() {
		guests, err := vmm.HostCPU()
		if err != nil {
			f.NoGuests = err.Error()
		} else {
			f.Guests = &guests
		}
	}
	return f
}
