package emulator

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/pollux-ha/pollux/vmm"
)

// hung returns true once limit has passed, or false when ctx is done. Time that the emulator spends waiting for a CPU
// does not count, because a starved machine is slow but may be healthy.
func hung(ctx context.Context, limit time.Duration, waited func() time.Duration) bool {
	const slack = time.Second // every process waits a little
	began := time.Now()
	for allowed := limit; ; {
		select {
		case <-ctx.Done():
			return false
		case <-time.After(allowed - time.Since(began)):
		}
		now := limit + waited()
		if now < allowed+slack {
			return true
		}
		allowed = now
	}
}

// cpuWait returns the longest time that any thread of a process has been runnable without running, or 0 if the kernel
// does not report it.
func cpuWait(pid int) (longest time.Duration) {
	threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/schedstat", pid)) // the pattern is valid
	for _, path := range threads {
		b, err := os.ReadFile(path)
		if err != nil {
			continue // the thread has exited
		}
		if _, waited, err := vmm.ParseThreadTimes(b); err == nil {
			longest = max(longest, waited)
		}
	}
	return longest
}
