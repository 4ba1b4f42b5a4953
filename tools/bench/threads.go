package bench

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/vmm"
)

// thread reads a thread's scheduler statistics.
type thread struct{ stat *os.File }

// vcpuThread finds the thread of a guest's first vCPU.
func vcpuThread(pid int) (thread, error) { return threadOf(pid, vmm.ThreadName(0)) }

// ownThread returns the calling thread. The goroutine must be locked to it.
func ownThread() (thread, error) {
	stat, err := os.Open("/proc/thread-self/schedstat")
	if err != nil {
		return thread{}, fmt.Errorf("open the times of this thread: %w", err)
	}
	return thread{stat}, nil
}

// threadOf finds a process's thread by its name.
func threadOf(pid int, called string) (thread, error) {
	tasks, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*", pid))
	if err != nil {
		return thread{}, fmt.Errorf("list the threads of process %d: %w", pid, err)
	}
	for _, task := range tasks {
		name, err := os.ReadFile(filepath.Join(task, "comm"))
		if err != nil || strings.TrimSpace(string(name)) != called {
			continue
		}
		stat, err := os.Open(filepath.Join(task, "schedstat"))
		if err != nil {
			return thread{}, fmt.Errorf("open the times of the thread %q: %w", called, err)
		}
		return thread{stat}, nil
	}
	return thread{}, fmt.Errorf("process %d has no thread %q", pid, called)
}

func (t thread) close() { t.stat.Close() } // safe on the zero value

// times returns how long the thread has run, and how long it was runnable but waiting for a CPU.
func (t thread) times() (on, waited time.Duration, err error) {
	var b [64]byte
	n, err := t.stat.ReadAt(b[:], 0)
	if n == 0 {
		return 0, 0, fmt.Errorf("read the times of a thread: %w", err)
	}
	return vmm.ParseThreadTimes(b[:n])
}

// processCPUTime returns the CPU time of this process.
func processCPUTime() (time.Duration, error) {
	var u unix.Rusage
	if err := unix.Getrusage(unix.RUSAGE_SELF, &u); err != nil {
		return 0, fmt.Errorf("read the CPU time of this process: %w", err)
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano()), nil
}
