package emulator

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/pollux-ha/pollux/vmm"
)

// hung returns true once a machine has had so much time, and false when ctx ends. What its emulator waits for a processor, beside other
// work, does not count: such a machine is slow, and may be well.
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

// waitedForProcessor is how long that thread of a process was ready to run, and did not, which has waited longest; 0 where the kernel
// does not tell.
func waitedForProcessor(pid int) (longest time.Duration) {
	threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/schedstat", pid)) // the pattern is good
	for _, path := range threads {
		b, err := os.ReadFile(path)
		if err != nil {
			continue // it has ended
		}
		if _, waited, err := vmm.ParseThreadTimes(b); err == nil {
			longest = max(longest, waited)
		}
	}
	return longest
}
