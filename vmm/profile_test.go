package vmm

import (
	"bytes"
	"slices"
	"testing"

	"github.com/pollux-ha/pollux/vmm/cpu"
	"github.com/pollux-ha/pollux/vmm/cpu/profile"
)

// This host's profile agrees with the probe that decides which guests it can run, even after it has been sent as text.
func TestProfileOfThisHost(t *testing.T) {
	host, err := HostCPU()
	if err != nil {
		t.Skipf("needs /dev/kvm: %v", err)
	}
	p, err := Profile()
	if err != nil {
		t.Fatal(err)
	}
	var text bytes.Buffer
	if err := profile.Write(&text, p); err != nil {
		t.Fatal(err)
	}
	t.Logf("%s", text.Bytes())
	read, err := profile.Parse(&text)
	if err != nil {
		t.Fatal(err)
	}
	again, err := read.Host("")
	if err != nil {
		t.Fatal(err)
	}
	again.MSRList = host.MSRList // of the order in which KVM lists them
	if d := again.TSCKHz - host.TSCKHz; d != 0 && cpu.SameRate(again.TSCKHz, host.TSCKHz) {
		again.TSCKHz = host.TSCKHz
	}
	if again.Text() != host.Text() {
		t.Errorf("the profile makes another host of it:\n%s\n%s", again.Text(), host.Text())
	}
}

// Without KVM the CPU's half is still there, and the error explains what to do.
func TestProfileNamesTheCPU(t *testing.T) {
	p, err := Profile()
	if !slices.ContainsFunc(p.CPUID, func(l cpu.Leaf) bool { return l.Function == 1 && l.EAX != 0 }) {
		t.Errorf("leaf 1 is missing: %+v", p.CPUID)
	}
	if p.Brand == "" {
		t.Error("no brand")
	}
	if (err == nil) != (p.KVM.Kernel != "") {
		t.Errorf("%v, with kernel %q", err, p.KVM.Kernel)
	}
}
