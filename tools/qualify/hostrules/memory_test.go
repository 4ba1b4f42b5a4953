package hostrules

import (
	"syscall"
	"testing"

	"github.com/pollux-ha/pollux/fencing/edac"
)

func TestMemory(t *testing.T) {
	// A PowerEdge R740 with 12 modules, as skx_edac describes it.
	server := Memory{
		TotalBytes: 192 << 30, AvailableBytes: 180 << 30, Vendor: "GenuineIntel", Correction: "multi-bit",
		Modes: []string{"SECDED"}, Controllers: 4, Errors: []edac.Errors{{Module: "A1"}, {Module: "A2", Corrected: 2}},
	}
	with := func(change func(*Memory)) Memory {
		m := server
		change(&m)
		return m
	}
	noDriver := func(m *Memory) { m.Modes, m.Controllers, m.Errors = nil, 0, nil }
	for _, c := range []struct {
		name string
		m    Memory
		want []answer
	}{
		{"PowerEdge R740", server, nil},
		{"no EDAC driver", with(noDriver), []answer{{"warning memory.ecc", "skx_edac"}}},
		{"no EDAC driver, EPYC", with(func(m *Memory) { noDriver(m); m.Vendor = "AuthenticAMD" }), []answer{{"warning memory.ecc", "amd64_edac"}}},
		{"Core i5 in a practice", with(func(m *Memory) { noDriver(m); m.Correction = "none" }), []answer{{"warning memory.ecc", "neither corrected nor detected"}}},
		{"Ryzen with plain modules", with(func(m *Memory) { m.Modes = []string{"None"} }), []answer{{"warning memory.ecc", "no ECC"}}},
		{"firmware that reports nothing", with(func(m *Memory) { noDriver(m); m.Correction = "" }), []answer{{"warning memory.ecc", "data sheet"}}},
		{"a collector of corrected errors", with(func(m *Memory) { m.HidesCorrected = true }), []answer{{"warning memory.ecc", "ras=cec_disable"}}},
		{"a worn module", with(func(m *Memory) { m.Errors = []edac.Errors{{Module: "B3", Corrected: 900}} }), []answer{{"warning memory.errors", "B3 (900)"}}},
		{"a broken module", with(func(m *Memory) { m.Errors = []edac.Errors{{Module: "B3", Corrected: 900, Uncorrected: 1}} }), []answer{{"failed memory.errors", "B3 (1)"}}},
		{"a virtual machine", with(func(m *Memory) { noDriver(m); m.Hypervisor = "KVM" }), []answer{{"skipped memory.ecc", "underlying host"}}},
		{"no overcommitment", with(func(m *Memory) { m.Overcommit = 2 }), []answer{{"warning memory.overcommit", "vm.overcommit_memory = 0"}}},
		{"swap with cgroup v1", with(func(m *Memory) { m.SwapBytes = 1 << 30 }), []answer{{"failed memory.swap", "swapoff"}}},
		{"swap that guests don't use", with(func(m *Memory) { m.SwapBytes, m.SwapOff = 1<<30, true }), nil},
		{"two sockets", with(func(m *Memory) { m.NUMA = NUMA{Nodes: 2, Balancing: true} }), nil},
		{"two sockets, in a container", with(func(m *Memory) { m.NUMA = NUMA{Nodes: 2, Balancing: true, PolicyError: syscall.EPERM} }), []answer{{"warning memory.numa", "dirty pages"}}},
		{"the same without balancing", with(func(m *Memory) { m.NUMA = NUMA{Nodes: 2, PolicyError: syscall.EPERM} }), []answer{{"warning memory.numa", "CAP_SYS_NICE"}}},
		{"a socket without memory", with(func(m *Memory) { m.NUMA = NUMA{Nodes: 2, Memoryless: 1} }), []answer{{"warning memory.numa", "no memory"}}},
		{"full", with(func(m *Memory) { m.AvailableBytes = 500 << 20 }), []answer{{"warning memory.room", "500 MiB free"}}},
		{"all in huge pages", with(func(m *Memory) { m.AvailableBytes, m.ReservedBytes = 500<<20, 180<<30 }), []answer{{"warning memory.room", "vm.nr_hugepages"}}},
	} {
		expect(t, c.name, c.m.Checks(), c.want...)
	}
}
