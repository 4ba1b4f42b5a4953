package lab

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"time"

	"github.com/pollux-ha/pollux/tests/lab/artifacts"
	"github.com/pollux-ha/pollux/tests/lab/bochs"
	"github.com/pollux-ha/pollux/tools/emulated/emulator"
)

// CPU is the emulated CPU of a host, and selects the emulator.
type CPU string

const (
	AMD       CPU = "amd"       // EPYC of 2017, by QEMU, which is much the fastest
	Milan     CPU = "milan"     // EPYC of 2021, by QEMU
	Dhyana    CPU = "dhyana"    // of Hygon, made after the EPYC of 2017, by QEMU
	Intel     CPU = "intel"     // Skylake-X of 2017, by Bochs, as the others
	IceLake   CPU = "icelake"   // of 2019
	TigerLake CPU = "tigerlake" // of 2020; Linux 6.1 hangs there in its start
	Ryzen     CPU = "ryzen"     // AMD of 2017 with XSAVES, which QEMU's has not
	KVM       CPU = "kvm"       // this machine's, by nested virtualization
)

// CPUVariable names the CPU of hosts that specify none; if it is unset, they get AMD's.
const CPUVariable = artifacts.HostVariable

// qemuModels are QEMU's.
var qemuModels = map[CPU]string{AMD: "EPYC", Milan: "EPYC-Milan", Dhyana: "Dhyana"}

// models are Bochs's.
var models = map[CPU]bochs.Bochs{
	Intel:     {Model: "corei7_skylake_x", KVM: "kvm_intel"},
	IceLake:   {Model: "corei7_icelake_u", KVM: "kvm_intel"},
	TigerLake: {Model: "tigerlake", KVM: "kvm_intel"},
	Ryzen:     {Model: "ryzen", KVM: "kvm_amd"},
}

// orDefault returns p, or the default CPU if p is empty.
func (p CPU) orDefault() CPU {
	return cmp.Or(p, CPU(os.Getenv(CPUVariable)), AMD)
}

// Emulator fetches the emulator for hosts with a given CPU; "" means the default CPU.
func Emulator(ctx context.Context, p CPU) (emulator.Backend, error) {
	p = p.orDefault()
	if p == KVM {
		return artifacts.NestedQEMU()
	}
	if model, ok := qemuModels[p]; ok {
		qemu, err := artifacts.Emulator(ctx)
		qemu.Model = model
		return qemu.QEMU, err
	}
	b, ok := models[p]
	if !ok {
		return nil, fmt.Errorf("the lab has no hosts of the kind %q: there are kvm, amd, milan, dhyana, intel, icelake, tigerlake and ryzen", p)
	}
	var err error
	b.Bochs, err = artifacts.FetchBochs(ctx)
	return b, err
}

// quick reports whether QEMU runs it.
func (p CPU) quick() bool { return qemuModels[p.orDefault()] != "" || p.orDefault() == KVM }

// kernel returns the kernel for networked hosts: Debian's cloud kernel has no driver for the NICs that Bochs emulates.
func (p CPU) kernel() string {
	if p.quick() {
		return DefaultKernel
	}
	return artifacts.RecentOrdinary
}

// Long is how long something may take on a host that takes d at most on one of QEMU's: Bochs is some five times as slow as QEMU.
func (p CPU) Long(d time.Duration) time.Duration {
	if p.quick() {
		return d
	}
	return 6 * d
}

// GuestCmdline is what a stock kernel is best started with on a host.
func (p CPU) GuestCmdline() string {
	if p.quick() {
		return artifacts.GuestCmdline
	}
	return artifacts.PlainCmdline
}
