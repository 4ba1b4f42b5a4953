package hostrules

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/pollux-ha/pollux/tools/qualify"
	"github.com/pollux-ha/pollux/vmm/cpu"
)

// CPU describes the host's CPUs.
type CPU struct {
	Name   string
	Vendor string // as in /proc/cpuinfo
	Count  int    // online logical CPUs
	// Microcode holds every revision that a CPU reports.
	Microcode []string
	// Vulnerabilities holds the contents of /sys/devices/system/cpu/vulnerabilities, by file name.
	Vulnerabilities map[string]string
	Hypervisor      string // empty on bare metal
	// Guests is the CPU that can be offered to guests. It is nil if KVM could not be queried. NoGuests is the error, if
	// the query was attempted.
	Guests   *cpu.Host
	NoGuests string
}

var (
	cpuCountQuestion        = qualify.Question{ID: "processor.count", Area: AreaCPU, Title: "CPUs"}
	policiesQuestion        = qualify.Question{ID: "processor.guests", Area: AreaCPU, Title: "Guest CPU models"}
	microcodeQuestion       = qualify.Question{ID: "processor.microcode", Area: AreaCPU, Title: "Microcode"}
	vulnerabilitiesQuestion = qualify.Question{ID: "processor.weaknesses", Area: AreaCPU, Title: "CPU vulnerabilities"}
)

// Checks evaluates the CPUs. Without KVM, which the check kvm.device reports, the guest CPU models are unknown and not
// checked.
func (p CPU) Checks() []qualify.Check {
	checks := []qualify.Check{p.count()}
	if p.Guests != nil || p.NoGuests != "" {
		checks = append(checks, p.policies().Vital())
	}
	return append(checks, p.microcode(), p.vulnerabilities())
}

func (p CPU) count() qualify.Check {
	seen := fmt.Sprintf("%d x %s", p.Count, p.Name)
	if p.Count < 2 {
		return cpuCountQuestion.Warning(seen+": shared by the guest and its replication", "Use hosts with at least two CPUs for each CPU-intensive guest.")
	}
	return cpuCountQuestion.Passed(seen)
}

func (p CPU) policies() qualify.Check {
	if p.Guests == nil {
		return policiesQuestion.Failed("no guest can run: "+p.NoGuests, "Try a newer kernel. Include the output of `pollux qualify --profile` when you report this.")
	}
	host := *p.Guests
	host.Name = "this host"
	var can, cannot []string
	for _, policy := range cpu.Policies {
		if _, err := cpu.For(policy, []cpu.Host{host}); err != nil {
			_, why, _ := strings.Cut(err.Error(), ": ")
			cannot = append(cannot, fmt.Sprintf("%s (%s)", policy, why))
			if policy == cpu.Pair || policy == cpu.HostP {
				return policiesQuestion.Failed(fmt.Sprintf("guests with --cpu %s cannot run: %s", policy, why),
					"Use a newer kernel. If that does not help, report it with the output of `pollux qualify --profile`.")
			}
			continue
		}
		can = append(can, string(policy))
	}
	seen := "--cpu " + strings.Join(can, ", ")
	if len(cannot) > 0 {
		seen += "; not " + strings.Join(cannot, ", ")
	}
	return policiesQuestion.Passed(seen)
}

// likeIntel reports whether a vendor's CPUs use Intel's virtualization extensions. All others use AMD's.
func likeIntel(vendor string) bool {
	return vendor == "GenuineIntel" || vendor == "CentaurHauls" || strings.TrimSpace(vendor) == "Shanghai"
}

// microcodePackage returns the Debian package with the vendor's microcode.
func (p CPU) microcodePackage() string {
	if likeIntel(p.Vendor) {
		return "intel-microcode"
	}
	return "amd64-microcode"
}

func (p CPU) microcode() qualify.Check {
	if p.Hypervisor != "" {
		return microcodeQuestion.Skipped("in a virtual machine, this depends on the underlying host")
	}
	update := fmt.Sprintf("Update the firmware, install the CPU vendor's microcode (Debian: %s), and reboot.", p.microcodePackage())
	for _, name := range slices.Sorted(maps.Keys(p.Vulnerabilities)) {
		if needsMicrocode(name, p.Vulnerabilities[name]) {
			return microcodeQuestion.Warning(fmt.Sprintf("%s, which the kernel reports as outdated (%s: %s)", p.revision(), name, p.Vulnerabilities[name]), update)
		}
	}
	switch {
	case len(p.Microcode) == 0:
		return microcodeQuestion.Warning("the kernel does not report the revision", update)
	case len(p.Microcode) > 1:
		return microcodeQuestion.Warning(p.revision()+": the CPUs differ, so a guest may lose a feature when it moves between them", update)
	}
	return microcodeQuestion.Passed(p.revision() + "; keep it the same on both hosts of a pair")
}

func (p CPU) revision() string { return "revision " + strings.Join(p.Microcode, " and ") }

// needsMicrocode reports whether a vulnerability is caused by missing microcode.
func needsMicrocode(name, text string) bool {
	return strings.Contains(strings.ToLower(text), "no microcode") || name == "old_microcode" && vulnerable(text)
}

// vulnerable reports whether a file in .../cpu/vulnerabilities shows a vulnerability, including one that only KVM
// guests can exploit.
func vulnerable(text string) bool {
	text = strings.ToLower(text)
	return strings.HasPrefix(text, "vulnerable") || strings.HasPrefix(text, "kvm: vulnerable")
}

func (p CPU) vulnerabilities() qualify.Check {
	if len(p.Vulnerabilities) == 0 {
		return vulnerabilitiesQuestion.Warning("this kernel does not report vulnerabilities", "Update the kernel.")
	}
	var open []string
	for _, name := range slices.Sorted(maps.Keys(p.Vulnerabilities)) {
		// On bare metal, the microcode check reports vulnerabilities that only need microcode.
		if text := p.Vulnerabilities[name]; vulnerable(text) && (p.Hypervisor != "" || !needsMicrocode(name, text)) {
			open = append(open, fmt.Sprintf("%s (%s)", name, text))
		}
	}
	if len(open) > 0 {
		return vulnerabilitiesQuestion.Warning("a guest could read other data on this host: "+strings.Join(open, ", "),
			"Remove mitigations=off from the kernel command line if present, and update the firmware, microcode and kernel. This is acceptable if all guests are equally trusted.")
	}
	return vulnerabilitiesQuestion.Passed("all are mitigated or do not affect this CPU")
}
