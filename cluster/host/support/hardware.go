package support

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strings"
)

// systemFiles holds the patterns of the files that describe a host, by the bundle file that lists them.
var systemFiles = map[string]string{
	"system.txt": `/etc/os-release /proc/version /proc/uptime /proc/loadavg /proc/pressure/* /proc/meminfo /proc/swaps /proc/modules
		/proc/sys/kernel/tainted /sys/kernel/mm/transparent_hugepage/enabled /sys/class/dmi/id/*_vendor /sys/class/dmi/id/*_name
		/sys/class/dmi/id/bios_version /sys/class/dmi/id/bios_date /sys/class/watchdog/*/identity
		/sys/devices/system/edac/mc/mc*/?e_count /sys/devices/system/node/node*/cpulist /sys/bus/pci/devices/*/uevent`,
	"cpu.txt": `/sys/devices/system/cpu/online /sys/devices/system/cpu/smt/control /sys/devices/system/cpu/vulnerabilities/*
		/sys/devices/system/cpu/cpu0/cpufreq/scaling_governor /sys/devices/system/clocksource/*/*_clocksource /sys/module/kvm*/parameters/* /proc/cpuinfo`,
	"storage.txt": `/proc/partitions /proc/diskstats /proc/mdstat /sys/block/*/device/model /sys/block/*/device/firmware_rev /sys/block/*/device/rev
		/sys/block/*/queue/rotational /sys/block/*/queue/write_cache /sys/block/*/queue/scheduler /sys/block/*/queue/*_block_size`,
	"network.txt": `/proc/net/dev /proc/net/route /proc/net/bonding/* /proc/net/vlan/config /proc/sys/net/bridge/*
		/sys/class/net/*/speed /sys/class/net/*/carrier_changes /sys/class/net/*/device/uevent /sys/class/net/*/bridge/stp_state /sys/class/net/*/bridge/vlan_filtering`,
}

// maxSystemFileBytes limits each of them. It truncates /proc/cpuinfo after a few CPUs.
const maxSystemFileBytes = 32 << 10

// readSystem lists the files that exist and can be read.
func readSystem(patterns string) string {
	var out strings.Builder
	for pattern := range strings.FieldsSeq(patterns) {
		paths, _ := filepath.Glob(pattern) // the patterns are valid
		for _, path := range paths {
			f, err := os.Open(path)
			if err != nil {
				continue
			}
			b, _ := io.ReadAll(io.LimitReader(f, maxSystemFileBytes)) // an interface that is down has no speed
			f.Close()
			if text := strings.TrimSpace(string(b)); strings.Contains(text, "\n") {
				fmt.Fprintf(&out, "%s:\n    %s\n", path, strings.ReplaceAll(text, "\n", "\n    "))
			} else if text != "" {
				fmt.Fprintf(&out, "%s: %s\n", path, text)
			}
		}
	}
	return out.String()
}

// shownParameters matches kernel parameters that matter to virtualization. Others may hold passwords, such as those of
// an iSCSI root.
var shownParameters = regexp.MustCompile(`^(kvm[\w.-]*|\w*iommu|mitigations|\w*hugepage\w*|isolcpus|nohz\w*|nosmt|clocksource|tsc|idle|[\w.]*max_cstate|\w+_pstate|mce)(=|$)`)

func kernelParameters(cmdline string) string {
	var shown []string
	for p := range strings.FieldsSeq(cmdline) {
		if shownParameters.MatchString(p) {
			shown = append(shown, p)
		}
	}
	return strings.Join(shown, " ")
}

// mounts lists mount points and their types. Sources and options of network file systems may hold credentials.
func mounts(table string) string {
	var out strings.Builder
	for line := range strings.Lines(table) {
		if f := strings.Fields(line); len(f) >= 4 && strings.HasPrefix(f[0], "/dev/") {
			fmt.Fprintln(&out, f[1], f[2], f[0], f[3])
		} else if len(f) >= 4 {
			fmt.Fprintln(&out, f[1], f[2])
		}
	}
	return out.String()
}
