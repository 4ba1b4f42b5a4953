package diagnosis

import (
	"fmt"
	"time"
)

const (
	// lowMemory sets the warning threshold: less than 1/50 of a host's memory is available.
	lowMemory = 50
	// oomExitTime is how long a process may take to exit after the kernel has killed it. It frees all its memory first.
	oomExitTime = 30 * time.Second
)

// Memory holds the kernel's memory counters for a host. They are 0 if the kernel lacks them.
type Memory struct {
	Total, Available uint64 // KiB
	Kills            uint64 // OOM kills, for the host's limit or a cgroup's
}

// Without returns the memory less some reserved bytes.
func (m Memory) Without(reserved uint64) Memory {
	if m.Available > 0 {
		m.Available -= min(m.Available-1, reserved>>10) // 0 would mean unknown
	}
	return m
}

// ShortOf returns a warning if the bytes reserved for restarts of mirrored guests are not available, or "".
func (m Memory) ShortOf(reserved uint64) string {
	if m.Total == 0 || reserved>>10 <= m.Available {
		return ""
	}
	return fmt.Sprintf("mirrored guests need %d MiB of memory to restart here, but %d are available: free memory, or move their replicas", reserved>>20, m.Available>>10)
}

// Spare returns how many bytes the host can give to optional work. It leaves three times the warning threshold
// available.
func (m Memory) Spare() (bytes uint64, known bool) {
	return (m.Available - min(m.Available, 3*m.Total/lowMemory)) << 10, m.Total != 0
}

// Shortage decides when a host has too little memory.
type Shortage struct {
	known bool
	kills uint64
	rose  time.Duration // when kills was last seen to rise, or 0
}

// Update returns a warning if the host has too little memory, or "". Kills before the first call don't count.
func (s *Shortage) Update(now time.Duration, m Memory) string {
	n := m.Kills - s.kills
	rose := s.known && m.Kills > s.kills
	s.known, s.kills = true, m.Kills
	switch {
	case rose:
		s.rose = now
		return fmt.Sprintf("the kernel's OOM killer has killed processes (%d): add memory to the host, raise the service's MemoryMax=, or move guests away", n)
	case m.Available < m.Total/lowMemory:
		return fmt.Sprintf("only %d of %d MiB of memory are left: the kernel will kill processes, including guests", m.Available>>10, m.Total>>10)
	}
	return ""
}

// Killed returns the likely reason if a process that has just exited may have been killed by the OOM killer, or "".
func (s *Shortage) Killed(now time.Duration, m Memory) string {
	if s.known && m.Kills > s.kills || s.rose != 0 && now-s.rose < oomExitTime {
		return "the kernel's OOM killer has killed processes on this host"
	}
	return ""
}
