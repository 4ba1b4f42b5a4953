package hostcheck

import (
	"maps"
	"slices"
	"testing"
)

func TestLatencyIsRead(t *testing.T) {
	const cpus = "sys/devices/system/cpu/"
	host := map[string]string{
		"sys/module/kvm_amd/parameters/avic": "1\n", cpus + "cpuidle/current_driver": "acpi_idle\n",
		cpus + "cpu0/cpufreq/scaling_governor": "performance\n", cpus + "cpu1/cpufreq/scaling_governor": "schedutil\n",
		cpus + "cpu2/cpufreq/scaling_governor": "powersave\n", cpus + "cpu2/online": "0\n",
		cpus + "cpu1/power/pm_qos_resume_latency_us": "0\n",
	}
	for state, v := range map[string][2]string{"state1": {"C1", "1"}, "state2": {"C2", "400"}} {
		dir := cpus + "cpu1/cpuidle/" + state
		host[dir+"/name"], host[dir+"/latency"], host[dir+"/disable"] = v[0], v[1], "0"
	}
	for _, c := range []struct {
		file, text string
		want       []string
	}{
		{"dev/cpu_dma_latency", "\x00\x94\x35\x77", []string{"C1", "C2"}}, // the default, 2,000 s
		{"dev/cpu_dma_latency", "\x03\x00\x00\x00", []string{"C1"}},
		{cpus + "cpu1/cpuidle/state2/disable", "1", []string{"C1"}},
		{cpus + "cpu1/power/pm_qos_resume_latency_us", "20", []string{"C1"}},
		{cpus + "cpu1/power/pm_qos_resume_latency_us", "n/a", nil},
	} {
		files := maps.Clone(host)
		files[c.file] = c.text
		l := tree(t, files).latency("", "kvm_amd")
		if !slices.Equal(slices.Sorted(maps.Keys(l.IdleStates)), c.want) || !slices.Equal(l.Governors, []string{"performance", "schedutil"}) || !l.VirtualAPIC {
			t.Errorf("%s = %q: %+v", c.file, c.text, l)
		}
	}
}
