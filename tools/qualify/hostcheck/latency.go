package hostcheck

import (
	"encoding/binary"
	"math"
	"os"
	"slices"

	"github.com/pollux-ha/pollux/tools/qualify/hostrules"
)

func (s system) latency(hypervisor, module string) hostrules.Latency {
	l := hostrules.Latency{Hypervisor: hypervisor, IdleStates: map[string]int64{}, Module: module}
	for _, parameter := range []string{"enable_apicv", "avic"} { // older kernels write 1
		on := s.text("sys/module", module, "parameters", parameter)
		l.VirtualAPIC = l.VirtualAPIC || on == "Y" || on == "1"
	}
	const dir = "sys/devices/system/cpu"
	hostLimit := s.wakeLimit()
	for _, cpu := range s.names(dir) {
		if s.text(dir, cpu, "online") == "0" {
			continue
		}
		if g := s.text(dir, cpu, "cpufreq/scaling_governor"); g != "" && !slices.Contains(l.Governors, g) {
			l.Governors = append(l.Governors, g)
		}
		limit := hostLimit
		const cpuLimit = "power/pm_qos_resume_latency_us" // 0 means no limit, and "n/a" no latency
		if us := s.number(dir, cpu, cpuLimit); us > 0 || s.text(dir, cpu, cpuLimit) == "n/a" {
			limit = min(limit, us)
		}
		for _, state := range s.names(dir, cpu, "cpuidle") {
			if us := s.number(dir, cpu, "cpuidle", state, "latency"); us <= limit && s.text(dir, cpu, "cpuidle", state, "disable") == "0" {
				l.IdleStates[s.text(dir, cpu, "cpuidle", state, "name")] = us
			}
		}
	}
	return l
}

// wakeLimit returns the longest exit latency, in microseconds, that programs such as tuned currently allow. The
// C-states beyond it are unused, although sysfs shows them as enabled.
func (s system) wakeLimit() int64 {
	f, err := os.Open(s.path("dev/cpu_dma_latency"))
	if err != nil {
		return math.MaxInt64
	}
	defer f.Close()
	var us int32
	if binary.Read(f, binary.NativeEndian, &us) != nil {
		return math.MaxInt64
	}
	return int64(us)
}
