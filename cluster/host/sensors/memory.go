package sensors

import (
	"bufio"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"

	"github.com/pollux-ha/pollux/cluster/health/diagnosis"
	"github.com/pollux-ha/pollux/cluster/host/memguard"
	"github.com/pollux-ha/pollux/fencing"
)

// Memory watches how much memory this host has left.
type Memory struct {
	Guard *memguard.Guard // nil: the host is left as it is

	mu  sync.Mutex
	are diagnosis.Shortage
}

// Protect applies the Guard, and returns an error if no guest may start here.
func (m *Memory) Protect() error {
	if m == nil || m.Guard == nil {
		return nil
	}
	return m.Guard.Apply()
}

// Look returns a warning if the host has too little memory, else "". What happened before the first look does not count.
func (m *Memory) Look() string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.are.Look(fencing.Boot(), ReadMemory("/proc"))
}

// Killed returns the likely reason if a process that has just ended may have been killed for want of memory, else "".
func (m *Memory) Killed() string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.are.Killed(fencing.Boot(), ReadMemory("/proc"))
}

// ReadMemory reads the kernel's counters of this host's memory (proc_meminfo(5), proc_vmstat(5)). proc is where /proc is mounted.
func ReadMemory(proc string) diagnosis.Memory {
	info, stat := readCounters(filepath.Join(proc, "meminfo")), readCounters(filepath.Join(proc, "vmstat"))
	return diagnosis.Memory{Total: info["MemTotal:"], Available: info["MemAvailable:"], Kills: stat["oom_kill"]}
}

// readCounters reads a file whose lines have a name and a number.
func readCounters(path string) map[string]uint64 {
	f, err := os.Open(path)
	if err != nil {
		return nil
	}
	defer f.Close()
	counters := map[string]uint64{}
	for s := bufio.NewScanner(f); s.Scan(); {
		if f := strings.Fields(s.Text()); len(f) >= 2 {
			if n, err := strconv.ParseUint(f[1], 10, 64); err == nil {
				counters[f[0]] = n
			}
		}
	}
	return counters
}
