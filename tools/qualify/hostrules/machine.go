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
	physicalQuestion = qualify.Question{ID: "machine.physical", Area: AreaMachine, Title: "Physical server"}
	kernelQuestion   = qualify.Question{ID: "kernel.version", Area: AreaMachine, Title: "Linux"}
	tunQuestion      = qualify.Question{ID: "kernel.tun", Area: AreaMachine, Title: "TAP devices for guests"}
	recoveryQuestion = qualify.Question{ID: "kernel.memory-failure", Area: AreaMachine, Title: "Memory failure reporting"}
)

// Checks evaluates the kernel and platform.
func (m Machine) Checks() []qualify.Check {
	return []qualify.Check{m.physical(), m.kernel(), m.tun(), m.recovery()}
}

func (m Machine) physical() qualify.Check {
	if m.Hypervisor == "" {
		return physicalQuestion.Passed("no hypervisor detected")
	}
	return physicalQuestion.Warning("this is a virtual machine on "+m.Hypervisor,
		"Use it for evaluation only. Two hosts on one physical server fail together, and nested virtualization is slow.")
}

// minKernel is the oldest kernel with all features that Pollux needs.
var minKernel = [2]int{5, 7}

func (m Machine) kernel() qualify.Check {
	v, ok := release(m.Release)
	switch {
	case !ok:
		return kernelQuestion.Warning(fmt.Sprintf("cannot parse the version %q", m.Release), "Use a distribution kernel, Linux 5.7 or later.")
	case before(v, minKernel) && enterprise(m.Release):
		return kernelQuestion.Warning(m.Release+", with distribution backports; its KVM capabilities are checked below",
			"Prefer a newer release of the distribution.")
	case before(v, minKernel):
		return kernelQuestion.Failed(m.Release+"; guests need Linux 5.7 or later", "Update the kernel, preferably to 6.1 or later.")
	}
	return kernelQuestion.Passed(m.Release)
}

// enterprise reports whether a kernel is from RHEL or a derivative, which backport features without changing the
// version.
func enterprise(release string) bool {
	return strings.Contains(release, ".el8") || strings.Contains(release, ".el9")
}

func (m Machine) tun() qualify.Check {
	if m.NoTun != "" {
		return tunQuestion.Failed("/dev/net/tun is unusable: "+m.NoTun, "As root: modprobe tun, and load it at boot (echo tun > /etc/modules-load.d/tun.conf).")
	}
	return tunQuestion.Passed("/dev/net/tun is usable")
}

func (m Machine) recovery() qualify.Check {
	const advice = "Use the distribution's standard kernel (Debian: linux-image-amd64, not -cloud-), and set vm.memory_failure_recovery = 1."
	if m.ZeroesPages && m.MemoryFailure != "" {
		return recoveryQuestion.Warning("this kernel would replace damaged guest memory with zeros, so the daemon makes it panic instead (vm.memory_failure_recovery = 0)",
			"Update the kernel, preferably to 6.1 or later, so that damaged memory is repaired from the replica without a failover.")
	}
	switch m.MemoryFailure {
	case "":
		if m.Hypervisor != "" {
			return recoveryQuestion.Skipped("in a virtual machine, the underlying host monitors memory")
		}
		return recoveryQuestion.Warning("the kernel does not report damaged memory (CONFIG_MEMORY_FAILURE): a guest that accesses it can crash the host", advice)
	case "0":
		return recoveryQuestion.Warning("the kernel panics on damaged memory (vm.memory_failure_recovery = 0)", advice)
	}
	return recoveryQuestion.Passed("the kernel reports damaged pages, which are then repaired from the replica")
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
