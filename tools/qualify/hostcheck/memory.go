package hostcheck

import (
	"encoding/binary"
	"os"
	"slices"
	"strings"

	"github.com/pollux-ha/pollux/cluster/host/memguard"
	"github.com/pollux-ha/pollux/fencing/edac"
	"github.com/pollux-ha/pollux/internal/numa"
	"github.com/pollux-ha/pollux/tools/qualify/hostrules"
)

// memory reads the facts about the host's memory. daemon is the local daemon's cgroup, such as
// "/system.slice/pollux.service", or "" if it is not running.
func (s system) memory(p cpuInfo, hypervisor, daemon string) (hostrules.Memory, error) {
	info := fields(s.text("proc/meminfo"), ":")
	m := hostrules.Memory{
		TotalBytes: kib(info["MemTotal"]), AvailableBytes: kib(info["MemAvailable"]), SwapBytes: kib(info["SwapTotal"]),
		ReservedBytes: uint64(s.number("proc/sys/vm/nr_hugepages")) * kib(info["Hugepagesize"]),
		Vendor:        p.vendor, Hypervisor: hypervisor, NUMA: s.numa(),
		Overcommit: int(s.number("proc/sys/vm/overcommit_memory")),
		SwapOff:    daemon == "" && memguard.CanPreventSwapping(s.path()) || daemon != "" && s.text("sys/fs/cgroup", daemon, "memory.swap.max") == "0",
	}
	if table, err := os.ReadFile(s.path("sys/firmware/dmi/tables/DMI")); err == nil {
		m.Correction = correction(table)
	}
	const controllers = "sys/devices/system/edac/mc"
	for _, name := range s.names(controllers) {
		if !strings.HasPrefix(name, "mc") || !s.exists(controllers, name, "mc_name") {
			continue
		}
		m.Controllers++
		for _, module := range s.names(controllers, name) {
			if mode := s.text(controllers, name, module, "dimm_edac_mode"); mode != "" && !slices.Contains(m.Modes, mode) {
				m.Modes = append(m.Modes, mode)
			}
		}
	}
	config := s.text("boot", "config-"+s.text("proc/sys/kernel/osrelease"))
	m.HidesCorrected = strings.Contains(config, "\nCONFIG_RAS_CEC=y") && !strings.Contains(s.text("proc/cmdline"), "cec_disable")
	var err error
	m.Errors, err = edac.Read(s.path("sys"))
	return m, err
}

// correction returns the error correction type of system memory from the SMBIOS tables: the field "Memory Error
// Correction" of a "Physical Memory Array" (SMBIOS 3.7, 7.17).
func correction(table []byte) string {
	const (
		arrayType, endType = 16, 127
		useAt, systemUse   = 5, 3
		correctionAt       = 6
	)
	kinds := map[byte]string{3: "none", 4: "parity", 5: "single-bit", 6: "multi-bit", 7: "CRC"}
	for len(table) >= 4 {
		kind, length := table[0], int(table[1])
		if length < 4 || length > len(table) || kind == endType {
			return ""
		}
		if kind == arrayType && length > correctionAt && table[useAt] == systemUse {
			return kinds[table[correctionAt]]
		}
		// A structure is followed by its NUL-terminated strings and one more NUL.
		table = table[length:]
		i := 0
		for i+1 < len(table) && binary.LittleEndian.Uint16(table[i:]) != 0 {
			i++
		}
		table = table[min(i+2, len(table)):]
	}
	return ""
}

func (s system) numa() hostrules.NUMA {
	nodes := numa.Read(s.path("sys"))
	f := hostrules.NUMA{Nodes: len(nodes), Balancing: s.number("proc/sys/kernel/numa_balancing") != 0}
	for _, n := range nodes {
		f.LargestBytes = max(f.LargestBytes, n.Bytes)
		if n.Bytes == 0 && n.CPUs.Count() > 0 {
			f.Memoryless++
		}
	}
	if len(nodes) > 1 {
		f.PolicyError = numa.Probe()
	}
	return f
}
