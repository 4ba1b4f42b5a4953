package hostrules

import "testing"

func TestLatency(t *testing.T) {
	for _, c := range []struct {
		name   string
		change func(*Latency)
		want   []answer
	}{
		{"a tuned host", func(*Latency) {}, nil},
		{"C6", func(l *Latency) { l.IdleStates["C6"] = 133 }, []answer{{"warning processor.c-states", "from C6 (133 µs) /"}}},
		{"one CPU saves power", func(l *Latency) { l.Governors = append(l.Governors, "powersave") }, []answer{{"warning processor.governor", "performance, powersave"}}},
		{"no cpufreq", func(l *Latency) { l.Governors = nil }, []answer{{"skipped processor.governor", "firmware"}}},
		{"no APICv", func(l *Latency) { l.VirtualAPIC = false }, []answer{{"warning processor.apic", "enable_apicv"}}},
		{"AVIC", func(l *Latency) { l.Module = "kvm_amd" }, []answer{{"passed processor.apic", "AVIC is enabled"}}},
		{"AVIC is off", func(l *Latency) { l.Module, l.VirtualAPIC = "kvm_amd", false }, []answer{{"passed processor.apic", "AVIC is disabled"}}},
		{"no KVM", func(l *Latency) { l.Module = "" }, []answer{{"skipped processor.apic", "is loaded"}}},
		{"a virtual machine", func(l *Latency) { l.Hypervisor = "KVM" }, []answer{{"skipped processor.c-states", ""}, {"skipped processor.governor", ""}, {"skipped processor.apic", ""}}},
	} {
		l := Latency{IdleStates: map[string]int64{"C1": 2, "C1E": 10}, Governors: []string{"performance"}, Module: "kvm_intel", VirtualAPIC: true}
		c.change(&l)
		expect(t, c.name, l.Checks(), c.want...)
	}
}
