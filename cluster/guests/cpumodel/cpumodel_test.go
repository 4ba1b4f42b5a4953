package cpumodel

import (
	"errors"
	"strings"
	"testing"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/events/eventqueue"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/vmm/cpu"
)

const (
	bmi1 = 1 << 3
	avx2 = 1 << 5
)

// hostCPU returns a host's CPU with the given bits of leaf 7 EBX.
func hostCPU(t *testing.T, leaf7 uint32, hyperV bool) Probe {
	t.Helper()
	var msrs cpu.MSRSet
	for _, r := range cpu.MSRs {
		msrs.Add(r.Index)
	}
	h, err := cpu.FromLeaves([]cpu.Leaf{
		{Function: 0, EAX: 0xd, EBX: 0x756e6547, ECX: 0x6c65746e, EDX: 0x49656e69},
		{Function: 1, EAX: 0x50654, ECX: 0x7ffefbff, EDX: 0xbfebfbff},
		{Function: 7, Indexed: true, EBX: leaf7},
		{Function: 0xd, Indexed: true, EAX: 7, EBX: 0x340, ECX: 0x340},
		{Function: 0xd, Index: 2, Indexed: true, EAX: 0x100, EBX: 0x240},
		{Function: 0x8000_0001, ECX: 0x121, EDX: 0x2c100800},
		{Function: 0x8000_0008, EAX: 0x302e},
	}, cpu.Facts{Brand: "Test CPU", TSCKHz: 2_000_000, MSRs: msrs, HyperV: hyperV})
	if err != nil {
		t.Fatal(err)
	}
	return func() (cpu.Host, error) { return h, nil }
}

// A guest keeps the CPU that was chosen for it. The host that chose it can run it until its own CPU has less.
func TestAGuestKeepsItsCPU(t *testing.T) {
	detectCPUs := func(p Probe) *CPUs {
		own := Detect(p, zap.NewNop(), eventqueue.New(zap.NewNop()))
		if why := own.Problem(); why != "" {
			t.Errorf("a host with a CPU has a problem: %s", why)
		}
		return New("a", own, nil) // a host knows its own CPU without the membership table
	}
	whole, less := detectCPUs(hostCPU(t, avx2|bmi1, false)), detectCPUs(hostCPU(t, bmi1, false))
	a := raftstate.Assignment{Guest: "g", Mode: raftstate.Stopped, Desired: raftstate.DesiredStopped, Spec: raftstate.Spec{Hosts: []string{"a"}, CPU: raftstate.CPUSpec{Policy: "host"}}}
	a, err := whole.ForStopped(a, Change{})
	if err != nil || a.Spec.CPU.Policy != "host" || a.Spec.CPU.Model == "" {
		t.Fatalf("%+v %v", a.Spec.CPU, err)
	}
	if why := whole.Unfit(a, "a"); why != "" {
		t.Errorf("the host whose CPU the guest has can't run it: %s", why)
	}
	for range 2 { // the second answer is remembered
		if why := less.Unfit(a, "a"); !strings.HasPrefix(why, "a can't run the guest: it ") || !strings.Contains(why, "avx2") {
			t.Errorf("a host without AVX2: %q", why)
		}
	}
	a.Mode = raftstate.Solo
	if _, err := whole.ForStopped(a, Change{}); !errors.Is(err, errdefs.ErrRefused) {
		t.Errorf("a guest that runs gets another CPU: %v", err)
	}
	if _, err := whole.Choose(raftstate.CPUSpec{Policy: "no such policy"}, a.Spec.Hosts); !errors.Is(err, errdefs.ErrRefused) {
		t.Errorf("a policy that does not exist: %v", err)
	}
}

// A guest keeps the Hyper-V interface until it is reconfigured, and runs only where that is offered.
func TestAGuestForWindows(t *testing.T) {
	with := New("a", Detect(hostCPU(t, bmi1, true), zap.NewNop(), nil), nil)
	without := New("a", Detect(hostCPU(t, bmi1, false), zap.NewNop(), nil), nil)
	a := raftstate.Assignment{Guest: "g", Mode: raftstate.Stopped, Desired: raftstate.DesiredStopped, Spec: raftstate.Spec{Hosts: []string{"a"}}}
	yes, no := true, false
	if _, err := without.ForStopped(a, Change{HyperV: &yes}); !errors.Is(err, errdefs.ErrRefused) || !strings.Contains(err.Error(), "a does not offer Hyper-V's interface") {
		t.Errorf("on a host without it: %v", err)
	}
	for _, step := range []struct {
		Change
		want bool
	}{{Change{}, false}, {Change{HyperV: &yes}, true}, {Change{Policy: "host"}, true}, {Change{HyperV: &no}, false}} {
		var err error
		if a, err = with.ForStopped(a, step.Change); err != nil {
			t.Fatal(err)
		}
		m, err := cpu.ParseModel(a.Spec.CPU.Model)
		if why := without.Unfit(a, "a"); err != nil || a.Spec.CPU.HyperV != step.want || m.HyperV != step.want || (why != "") != step.want {
			t.Errorf("after %+v: %+v (%v), and of a host without it: %q", step.Change, a.Spec.CPU, err, why)
		}
	}
}

// A host without KVM is a member, and no guest gets a CPU from it.
func TestAHostWithoutKVM(t *testing.T) {
	own := Detect(func() (cpu.Host, error) { return cpu.Host{}, errors.New("no KVM here") }, zap.NewNop(), eventqueue.New(zap.NewNop()))
	if own.Text() != "" || own.Problem() != "no KVM here" {
		t.Errorf("%q %q", own.Text(), own.Problem())
	}
	if _, err := New("a", own, nil).Choose(raftstate.CPUSpec{}, []string{"a"}); !errors.Is(err, errdefs.ErrRefused) || !strings.Contains(err.Error(), "see its log") {
		t.Errorf("its CPU is chosen: %v", err)
	}
	if none := Detect(nil, zap.NewNop(), nil); none.Problem() != "" {
		t.Errorf("a witness has a problem: %s", none.Problem())
	}
}
