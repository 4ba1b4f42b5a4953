package hostrules

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/pollux-ha/pollux/tools/qualify"
)

// Machine describes the host's kernel and the hypervisor below it, if any.
type Machine struct {
	Release string // of the kernel, "6.1.0-37-amd64"
	// Hypervisor is the hypervisor that the host runs on, such as "KVM", or empty on bare metal.
	Hypervisor string
	// NoTun is the reason why /dev/net/tun is unusable, or empty.
	NoTun string
	// MemoryFailure is vm.memory_failure_recovery, or empty if the kernel cannot handle memory failures.
	MemoryFailure string
	// ZeroesPages is true if the kernel's recovery replaces a damaged page of guest memory with zeros.
	ZeroesPages bool
}

var (
	askPhysical = qualify.Question{ID: "machine.physical", Area: AreaMachine, Title: "Physical server"}
	askKernel   = qualify.Question{ID: "kernel.version", Area: AreaMachine, Title: "Linux"}
	askTun      = qualify.Question{ID: "kernel.tun", Area: AreaMachine, Title: "TAP devices for guests"}
	askRecovery = qualify.Question{ID: "kernel.memory-failure", Area: AreaMachine, Title: "Memory failure reporting"}
)

// Checks evaluates the kernel and platform.
func (m Machine) Checks() []qualify.Check {
	return []qualify.Check{m.physical(), m.kernel(), m.tun(), m.recovery()}
}

func (m Machine) physical() qualify.Check {
	if m.Hypervisor == "" {
		return askPhysical.Passed("no hypervisor detected")
	}
	return askPhysical.Warning("this is a virtual machine on "+m.Hypervisor,
		"Use it for evaluation only. Two hosts on one physical server fail together, and nested virtualization is slow.")
}

// minKernel is the oldest kernel with all features that Pollux needs.
var leastKernel = [2]int{5, 7}

func (m Machine) kernel() qualify.Check {
	v, ok := release(m.Release)
	switch {
	case !ok:
		return askKernel.Warning(fmt.Sprintf("cannot parse the version %q", m.Release), "Use a distribution kernel, Linux 5.7 or later.")
	case before(v, leastKernel) && enterprise(m.Release):
		return askKernel.Warning(m.Release+", with distribution backports; its KVM capabilities are checked below",
			"Prefer a newer release of the distribution.")
	case before(v, leastKernel):
		return askKernel.Failed(m.Release+"; guests need Linux 5.7 or later", "Update the kernel, preferably to 6.1 or later.")
	}
	return askKernel.Passed(m.Release)
}

// enterprise reports whether a kernel is from RHEL or a derivative, which backport features without changing the
// version.
func enterprise(release string) bool {
	return strings.Contains(release, ".el8") || strings.Contains(release, ".el9")
}

func (m Machine) tun() qualify.Check {
	if m.NoTun != "" {
		return askTun.Failed("/dev/net/tun is unusable: "+m.NoTun, "As root: modprobe tun, and load it at boot (echo tun > /etc/modules-load.d/tun.conf).")
	}
	return askTun.Passed("/dev/net/tun is usable")
}

func (m Machine) recovery() qualify.Check {
	const advice = "Use the distribution's standard kernel (Debian: linux-image-amd64, not -cloud-), and set vm.memory_failure_recovery = 1."
	if m.ZeroesPages && m.MemoryFailure != "" {
		return askRecovery.Warning("this kernel would replace damaged guest memory with zeros, so the daemon makes it panic instead (vm.memory_failure_recovery = 0)",
			"Update the kernel, preferably to 6.1 or later, so that damaged memory is repaired from the replica without a failover.")
	}
	switch m.MemoryFailure {
	case "":
		if m.Hypervisor != "" {
			return askRecovery.Skipped("in a virtual machine, the underlying host monitors memory")
		}
		return askRecovery.Warning("the kernel does not report damaged memory (CONFIG_MEMORY_FAILURE): a guest that accesses it can crash the host", advice)
	case "0":
		return askRecovery.Warning("the kernel panics on damaged memory (vm.memory_failure_recovery = 0)", advice)
	}
	return askRecovery.Passed("the kernel reports damaged pages, which are then repaired from the replica")
}

// release parses the major and minor version of a kernel release.
func release(s string) (v [2]int, ok bool) {
	major, rest, _ := strings.Cut(s, ".")
	minor := rest
	if i := strings.IndexFunc(rest, func(r rune) bool { return r < '0' || r > '9' }); i >= 0 {
		minor = rest[:i]
	}
	a, err1 := strconv.Atoi(major)
	b, err2 := strconv.Atoi(minor)
	return [2]int{a, b}, err1 == nil && err2 == nil
}

func before(a, b [2]int) bool { return a[0] < b[0] || a[0] == b[0] && a[1] < b[1] }
