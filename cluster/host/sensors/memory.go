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

// Memory monitors how much memory this host has left.
type Memory struct {
	Guard *memguard.Guard // if nil, the host's settings are left alone

	mu       sync.Mutex
	shortage diagnosis.Shortage
}

// Protect applies the Guard, and returns an error if no guest may start here.
func (m *Memory) Protect() error {
	if m == nil || m.Guard == nil {
		return nil
	}
	return m.Guard.Apply()
}

// Poll returns a warning if the host has too little memory, or "". OOM kills before the first poll don't count.
func (m *Memory) Poll() string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.shortage.Update(fencing.Boot(), ReadMemory("/proc"))
}

// Killed returns the likely reason if a process that has just exited may have been killed by the OOM killer, or "".
func (m *Memory) Killed() string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.shortage.Killed(fencing.Boot(), ReadMemory("/proc"))
}

// ReadMemory reads the kernel's memory counters (proc_meminfo(5), proc_vmstat(5)). proc is the mount point of /proc.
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
