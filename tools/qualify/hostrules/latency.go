package hostrules

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/pollux-ha/pollux/tools/qualify"
)

// Latency describes the settings that decide how fast a CPU reacts. Every checkpoint wakes threads on both hosts.
type Latency struct {
	Hypervisor string // empty on bare metal
	// IdleStates holds the exit latency, in microseconds, of each C-state that a CPU may enter.
	IdleStates map[string]int64
	// Governors lists the frequency governors in use. It is empty if the kernel does not control the frequency.
	Governors []string
	// Module is KVM's vendor module. VirtualAPIC is true if that has APICv or AVIC enabled.
	Module      string
	VirtualAPIC bool
}

// deepIdleUs separates C1 and C1E from the C-states that flush caches or power a core down.
const deepIdleUs = 20

var (
	idleQuestion     = qualify.Question{ID: "processor.c-states", Area: AreaCPU, Title: "C-states"}
	governorQuestion = qualify.Question{ID: "processor.governor", Area: AreaCPU, Title: "Frequency governor"}
	apicQuestion     = qualify.Question{ID: "processor.apic", Area: AreaCPU, Title: "APICv or AVIC"}
)

// Checks evaluates the settings. They cost time but not safety, so none fails.
func (l Latency) Checks() []qualify.Check {
	if l.Hypervisor != "" {
		const why = "in a virtual machine, this depends on the underlying host"
		return []qualify.Check{idleQuestion.Skipped(why), governorQuestion.Skipped(why), apicQuestion.Skipped(why)}
	}
	return []qualify.Check{l.idle(), l.governor(), l.apic()}
}

func (l Latency) idle() qualify.Check {
	var deep []string
	for _, name := range slices.Sorted(maps.Keys(l.IdleStates)) {
		if us := l.IdleStates[name]; us > deepIdleUs {
			deep = append(deep, fmt.Sprintf("%s (%d µs)", name, us))
		}
	}
	if len(deep) > 0 {
		return idleQuestion.Warning("a checkpoint may wait for idle CPUs to wake from "+strings.Join(deep, ", "),
			"Run `tuned-adm profile latency-performance`, or disable the C-states beyond C1E in the firmware setup. The host then uses more power.")
	}
	return idleQuestion.Passed(fmt.Sprintf("the kernel uses none that takes more than %d µs to leave", deepIdleUs))
}

func (l Latency) governor() qualify.Check {
	seen := strings.Join(l.Governors, ", ")
	switch seen {
	case "":
		return governorQuestion.Skipped("the kernel does not control the frequency: the firmware's power profile decides, and should be maximum performance")
	case "performance":
		return governorQuestion.Passed(seen)
	}
	return governorQuestion.Warning(seen+": checkpoints are short bursts of work, which may run at a low frequency",
		"Run `tuned-adm profile latency-performance`, or add cpufreq.default_governor=performance to the kernel command line and reboot.")
}

func (l Latency) apic() qualify.Check {
	switch {
	case l.Module == "kvm_amd":
		// KVM inhibits AVIC for a VM whose in-kernel PIT reinjects ticks, as that of vmm does. So there is no remedy.
		state := map[bool]string{true: "enabled", false: "disabled"}[l.VirtualAPIC]
		return apicQuestion.Passed("AVIC is " + state + ", which makes no difference: KVM does not use it for guests with Pollux's i8254 timer")
	case l.Module != "kvm_intel":
		return apicQuestion.Skipped("neither kvm_intel nor kvm_amd is loaded")
	case l.VirtualAPIC:
		return apicQuestion.Passed("APICv is enabled")
	}
	return apicQuestion.Warning("APICv is disabled: interrupts for a running vCPU cost VM exits",
		"Remove enable_apicv=0 from /etc/modprobe.d and the kernel command line, then reload kvm_intel. If it is not set there, the CPU or its firmware lacks APICv.")
}
