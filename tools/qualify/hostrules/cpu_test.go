package hostrules

import (
	"maps"
	"testing"

	"github.com/pollux-ha/pollux/vmm/cpu"
)

// oldHost is a host whose CPU has the baseline 64-bit features, and nothing newer. msrs is whether its KVM saves MSRs.
func oldHost(t *testing.T, msrs bool) *cpu.Host {
	t.Helper()
	f := cpu.Facts{TSCKHz: 2_100_000}
	for _, r := range cpu.MSRs {
		if msrs {
			f.MSRs.Add(r.Index)
		}
	}
	h, err := cpu.FromLeaves([]cpu.Leaf{
		{Function: 0, EAX: 1, EBX: 0x756e6547, EDX: 0x49656e69, ECX: 0x6c65746e}, // GenuineIntel
		{Function: 1, EAX: 0x206d7, EDX: 0x078bfbff},                             // up to SSE2
		{Function: 0x8000_0001, EDX: 0x2010_0800},                                // 64 bits, NX, SYSCALL
		{Function: 0x8000_0008, EAX: 0x302e},
	}, f)
	if err != nil {
		t.Fatal(err)
	}
	return &h
}

func TestCPU(t *testing.T) {
	// What Linux 6.12 reports for a Xeon Gold 6230 with current microcode.
	remedied := map[string]string{
		"gather_data_sampling": "Mitigation: Microcode", "itlb_multihit": "KVM: Mitigation: VMX disabled", "l1tf": "Not affected", "mds": "Not affected",
		"mmio_stale_data": "Mitigation: Clear CPU buffers; SMT vulnerable", "retbleed": "Mitigation: Enhanced IBRS",
		"spec_store_bypass": "Mitigation: Speculative Store Bypass disabled via prctl", "spectre_v2": "Mitigation: Enhanced / Automatic IBRS; IBPB: conditional; RSB filling",
	}
	but := func(name, text string) map[string]string {
		m := maps.Clone(remedied)
		m[name] = text
		return m
	}
	xeon := CPU{Name: "Intel(R) Xeon(R) Gold 6230 CPU @ 2.10GHz", Vendor: "GenuineIntel", Count: 40, Microcode: []string{"0x5003901"}, Vulnerabilities: remedied}
	with := func(change func(*CPU)) CPU {
		p := xeon
		change(&p)
		return p
	}
	for _, c := range []struct {
		name string
		p    CPU
		want []answer
	}{
		{"Xeon", xeon, nil},
		{"without microcode", with(func(p *CPU) { p.Vulnerabilities = but("gather_data_sampling", "Vulnerable: No microcode") }),
			[]answer{{"warning processor.microcode", "intel-microcode"}}},
		{"EPYC without microcode", with(func(p *CPU) {
			p.Vendor, p.Vulnerabilities = "AuthenticAMD", but("spec_rstack_overflow", "Vulnerable: Safe RET, no microcode")
		}), []answer{{"warning processor.microcode", "amd64-microcode"}}},
		{"Linux 6.18 knows newer microcode", with(func(p *CPU) { p.Vulnerabilities = but("old_microcode", "Vulnerable") }),
			[]answer{{"warning processor.microcode", "outdated"}}},
		{"two revisions", with(func(p *CPU) { p.Microcode = []string{"0x5003901", "0x5003303"} }),
			[]answer{{"warning processor.microcode", "0x5003901 and 0x5003303"}}},
		{"mitigations=off", with(func(p *CPU) { p.Vulnerabilities = but("spectre_v2", "Vulnerable; IBPB: disabled") }),
			[]answer{{"warning processor.weaknesses", "spectre_v2"}}},
		{"guests can stop the host", with(func(p *CPU) { p.Vulnerabilities = but("itlb_multihit", "KVM: Vulnerable") }),
			[]answer{{"warning processor.weaknesses", "itlb_multihit"}}},
		{"in a virtual machine", with(func(p *CPU) {
			p.Hypervisor, p.Vulnerabilities = "KVM", but("srbds", "Unknown: Dependent on hypervisor status")
		}),
			[]answer{{"skipped processor.microcode", "underlying host"}}},
		{"one CPU", with(func(p *CPU) { p.Count = 1 }), []answer{{"warning processor.count", "shared by the guest"}}},
		{"old CPU", with(func(p *CPU) { p.Guests = oldHost(t, true) }), []answer{{"passed processor.guests", "--cpu pair, host; not x86-64-v2 (this host is not of x86-64-v2: it lacks"}}},
		{"a KVM that saves no registers", with(func(p *CPU) { p.Guests = oldHost(t, false) }), []answer{{"failed processor.guests", "--cpu pair"}}},
		{"the query failed", with(func(p *CPU) { p.NoGuests = "KVM_CREATE_VCPU: no memory" }), []answer{{"failed processor.guests", "no memory"}}},
	} {
		expect(t, c.name, c.p.Checks(), c.want...)
	}
}
