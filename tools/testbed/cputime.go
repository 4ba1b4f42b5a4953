package testbed

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/pollux-ha/pollux/vmm"
)

// CPUTime returns the CPU time used by the machine's processes that have arg in their command line, or by all of them
// if arg is empty. It excludes threads that have exited.
func (m *Machine) CPUTime(arg string) (time.Duration, error) {
	processes, err := m.Processes()
	if err != nil {
		return 0, err
	}
	var total time.Duration
	for _, p := range processes {
		if arg != "" && !slices.Contains(p.Argv, arg) {
			continue
		}
		threads, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/schedstat", p.PID))
		if err != nil {
			return 0, fmt.Errorf("list the threads of process %d: %w", p.PID, err)
		}
		for _, path := range threads {
			b, err := os.ReadFile(path)
			if err != nil {
				continue // the thread has exited
			}
			on, _, err := vmm.ParseThreadTimes(b)
			if err != nil {
				return 0, fmt.Errorf("%s: %w", path, err)
			}
			total += on
		}
	}
	return total, nil
}
