package hostrules

import (
	"testing"

	"github.com/pollux-ha/pollux/vmm/kvm"
)

func TestMachine(t *testing.T) {
	for _, c := range []struct {
		name string
		m    Machine
		want []answer
	}{
		{"Debian 12", Machine{Release: "6.1.0-37-amd64", MemoryFailure: "1"}, nil},
		{"Debian 12, cloud kernel", Machine{Release: "6.1.0-37-cloud-amd64"}, []answer{{"warning kernel.memory-failure", "linux-image-amd64"}}},
		{"Debian 11", Machine{Release: "5.10.0-35-amd64", MemoryFailure: "1", ZeroesPages: true}, []answer{{"warning kernel.memory-failure", "panic instead"}}},
		{"Debian 10", Machine{Release: "4.19.0-27-amd64", MemoryFailure: "1"}, []answer{{"failed kernel.version", "5.7 or later"}}},
		{"RHEL 8", Machine{Release: "4.18.0-553.el8_10.x86_64", MemoryFailure: "1"}, []answer{{"warning kernel.version", "distribution backports"}}},
		{"RHEL 9", Machine{Release: "5.14.0-503.11.1.el9_5.x86_64", MemoryFailure: "1"}, nil},
		{"a custom kernel", Machine{Release: "7.0-rc3", MemoryFailure: "1"}, nil},
		{"no release", Machine{MemoryFailure: "1"}, []answer{{"warning kernel.version", "cannot parse"}}},
		{"panics", Machine{Release: "6.12.1", MemoryFailure: "0"}, []answer{{"warning kernel.memory-failure", "panics on"}}},
		{"no tun", Machine{Release: "6.12.1", MemoryFailure: "1", NoTun: "no such file or directory"}, []answer{{"failed kernel.tun", "modprobe tun"}}},
		{"on VMware", Machine{Release: "6.12.1", Hypervisor: "VMware"},
			[]answer{{"warning machine.physical", "VMware"}, {"skipped kernel.memory-failure", "underlying host"}}},
	} {
		expect(t, c.name, c.m.Checks(), c.want...)
	}
}

func TestKVM(t *testing.T) {
	whole := &kvm.Report{APIVersion: kvm.APIVersion, MaxVCPUs: 1024, TSCKHz: 2_100_000}
	lacks := &kvm.Report{APIVersion: kvm.APIVersion, Missing: []kvm.MissingCap{{Name: "KVM_CAP_MANUAL_DIRTY_LOG_PROTECT2", Why: "dirty page tracking", Got: 1, Want: 3}}}
	intel := KVM{Vendor: "GenuineIntel", Flag: true, Module: "kvm_intel", Report: whole}
	amd := KVM{Vendor: "AuthenticAMD", Flag: true, Module: "kvm_amd", Report: whole}
	with := func(k KVM, change func(*KVM)) KVM {
		change(&k)
		return k
	}
	for _, c := range []struct {
		name string
		k    KVM
		want []answer
	}{
		{"Xeon", intel, nil},
		{"EPYC", amd, nil},
		{"Xeon, VT-x off in the firmware", KVM{State: KVMMissing, Vendor: "GenuineIntel"}, []answer{{"failed kvm.device", "Intel VT-x"}}},
		{"Ryzen, SVM off in the firmware", KVM{State: KVMMissing, Vendor: "AuthenticAMD", Flag: true}, []answer{{"failed kvm.device", "modprobe kvm_amd"}}},
		{"a container", KVM{State: KVMMissing, Vendor: "AuthenticAMD", Flag: true, Module: "kvm_amd"}, []answer{{"failed kvm.device", "container"}}},
		{"a virtual machine without nesting", KVM{State: KVMMissing, Vendor: "GenuineIntel", Hypervisor: "VMware"}, []answer{{"failed kvm.device", "nested virtualization"}}},
		{"an ordinary user", with(intel, func(k *KVM) { k.State, k.Report = KVMForbidden, nil }), []answer{{"open kvm.device", "as root"}}},
		{"VirtualBox runs", with(intel, func(k *KVM) { k.State = KVMBusy }), []answer{{"failed kvm.device", "VirtualBox"}}},
		{"broken", with(intel, func(k *KVM) { k.State, k.Detail = KVMFails, "input/output error" }), []answer{{"failed kvm.device", "input/output error"}}},
		{"Linux 5.4", with(intel, func(k *KVM) { k.Report = lacks }), []answer{{"failed kvm.capabilities", "dirty page tracking"}}},
		{"another API", with(intel, func(k *KVM) { k.Report = &kvm.Report{APIVersion: 11} }), []answer{{"failed kvm.capabilities", "API version 11"}}},
		{"ept=0", with(intel, func(k *KVM) { k.NoPaging = true }), []answer{{"warning kvm.paging", "kvm_intel"}}},
	} {
		expect(t, c.name, c.k.Checks(), c.want...)
	}
}
