package hostrules

import (
	"fmt"
	"strings"

	"github.com/pollux-ha/pollux/fencing/edac"
	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/tools/qualify"
)

// Memory describes the host's memory.
type Memory struct {
	TotalBytes, AvailableBytes uint64
	Vendor                     string // CPU vendor, as in /proc/cpuinfo
	Hypervisor                 string // empty on bare metal

	// Correction is the error correction type that the firmware reports, such as "none", "single-bit" or "multi-bit",
	// or empty if unknown.
	Correction string
	// Modes lists the distinct correction modes that the EDAC drivers report, such as "SECDED". Controllers is the
	// number of memory controllers that they monitor.
	Modes       []string
	Controllers int
	Errors      []edac.Errors
	// HidesCorrected is true if the kernel does not report corrected errors (CONFIG_RAS_CEC).
	HidesCorrected bool

	Overcommit int // vm.overcommit_memory
	SwapBytes  uint64
	// SwapOff is true if the daemon's cgroup has swap disabled, or will once the daemon runs.
	SwapOff bool
	// ReservedBytes is the memory reserved as huge pages.
	ReservedBytes uint64

	NUMA NUMA
}

var (
	freeMemoryQuestion = qualify.Question{ID: "memory.room", Area: AreaMemory, Title: "Memory for guests"}
	eccQuestion        = qualify.Question{ID: "memory.ecc", Area: AreaMemory, Title: "Error correction (ECC)"}
	errorsQuestion     = qualify.Question{ID: "memory.errors", Area: AreaMemory, Title: "Memory errors"}
	overcommitQuestion = qualify.Question{ID: "memory.overcommit", Area: AreaMemory, Title: "Overcommitment"}
	swapQuestion       = qualify.Question{ID: "memory.swap", Area: AreaMemory, Title: "Swap space"}
)

// minAvailableBytes is less than one ordinary guest needs.
const minAvailableBytes = 1 << 30

// Checks evaluates the memory.
func (m Memory) Checks() []qualify.Check {
	checks := []qualify.Check{m.capacity(), m.ecc()}
	if m.Controllers > 0 {
		checks = append(checks, m.errors())
	}
	return append(checks, m.overcommit(), m.swap(), m.NUMA.check())
}

func (m Memory) capacity() qualify.Check {
	seen := fmt.Sprintf("%s total, %s free", textfmt.Size(m.TotalBytes), textfmt.Size(m.AvailableBytes))
	if m.ReservedBytes > 0 {
		seen += fmt.Sprintf("; another %s reserved as huge pages", textfmt.Size(m.ReservedBytes))
	}
	switch {
	case m.AvailableBytes < minAvailableBytes && m.ReservedBytes > minAvailableBytes:
		return freeMemoryQuestion.Warning(seen+", which guests do not use", "Lower vm.nr_hugepages.")
	case m.AvailableBytes < minAvailableBytes:
		return freeMemoryQuestion.Warning(seen, "A host also needs memory for the replicas of its peer's guests. Add memory, or find what is using it.")
	}
	return freeMemoryQuestion.Passed(seen)
}

// drivers names the EDAC drivers for the CPU vendor's servers.
func (m Memory) drivers() string {
	if likeIntel(m.Vendor) {
		return "i10nm_edac, skx_edac, sb_edac or ie31200_edac, depending on the CPU generation"
	}
	return "amd64_edac"
}

func (m Memory) ecc() qualify.Check {
	const without = "bit flips are neither corrected nor detected, and propagate to the replica"
	const replace = "Use ECC memory for critical guests, and make sure that ECC is enabled in the firmware setup."
	corrects := false
	for _, mode := range m.Modes {
		corrects = corrects || mode != "None" && mode != "Unknown" && mode != ""
	}
	switch {
	case m.Hypervisor != "":
		return eccQuestion.Skipped("in a virtual machine, the underlying host monitors memory")
	case corrects && m.HidesCorrected:
		return eccQuestion.Warning(fmt.Sprintf("%s; but the kernel hides corrected errors, so a failing module goes unnoticed", strings.Join(m.Modes, ", ")),
			"Add ras=cec_disable to the kernel command line.")
	case corrects:
		return eccQuestion.Passed(fmt.Sprintf("%s; the kernel monitors %s", strings.Join(m.Modes, ", "), textfmt.Count(m.Controllers, "memory controller")))
	case m.Controllers > 0, m.Correction == "none":
		return eccQuestion.Warning("no ECC: "+without, replace)
	case m.Correction == "":
		return eccQuestion.Warning("neither the firmware nor the kernel reports whether ECC is present", "Check the server's data sheet. "+replace)
	}
	return eccQuestion.Warning(fmt.Sprintf("the firmware reports %s correction, but no kernel driver counts errors, so a failing module goes unnoticed", m.Correction),
		fmt.Sprintf("Load the memory controller driver (%s); Debian's -cloud- kernels have none. Or configure the BMC to report errors (pollux fault report).", m.drivers()))
}

// manyCorrected is the number of corrected errors per day at which a module counts as failing. This check applies it to
// the count since the driver was loaded.
const manyCorrected = 24

func (m Memory) errors() qualify.Check {
	var broken, worn []string
	var corrected uint64
	for _, e := range m.Errors {
		corrected += e.Corrected
		switch {
		case e.Uncorrected > 0:
			broken = append(broken, fmt.Sprintf("%s (%d)", e.Module, e.Uncorrected))
		case e.Corrected >= manyCorrected:
			worn = append(worn, fmt.Sprintf("%s (%d)", e.Module, e.Corrected))
		}
	}
	switch {
	case broken != nil:
		return errorsQuestion.Failed("uncorrectable errors in "+strings.Join(broken, ", "), "Replace the module, then qualify again.")
	case worn != nil:
		return errorsQuestion.Warning("many corrected errors in "+strings.Join(worn, ", "), "Replace the module soon: it is likely to develop uncorrectable errors.")
	case corrected > 0:
		return errorsQuestion.Passed(fmt.Sprintf("%d corrected since boot, spread over the modules", corrected))
	}
	return errorsQuestion.Passed("none since boot")
}

func (m Memory) overcommit() qualify.Check {
	if m.Overcommit == 2 {
		return overcommitQuestion.Warning("disabled (vm.overcommit_memory = 2): an allocation for a running guest can fail, which terminates its process",
			"Set vm.overcommit_memory = 0 on hosts.")
	}
	return overcommitQuestion.Passed(fmt.Sprintf("vm.overcommit_memory = %d", m.Overcommit))
}

func (m Memory) swap() qualify.Check {
	switch {
	case m.SwapBytes == 0:
		return swapQuestion.Passed("none")
	case m.SwapOff:
		return swapQuestion.Passed(textfmt.Size(m.SwapBytes) + ", which guests do not use (memory.swap.max = 0)")
	}
	return swapQuestion.Failed(textfmt.Size(m.SwapBytes)+", which guests can't be kept out of, so none starts",
		"Run swapoff -a and remove swap from /etc/fstab, or boot with cgroup v2 (systemd.unified_cgroup_hierarchy=1).")
}
