package vmm

import (
	"bytes"
	"cmp"
	"fmt"
	"os"
	"strconv"
	"time"

	"golang.org/x/sys/unix"
)

// ThreadName returns the OS name of a vCPU's thread, for profiling.
func ThreadName(vcpu int) string { return fmt.Sprintf("vcpu %d", vcpu) }

// IOThreadName is the OS name of the thread that moves a guest's packets.
const IOThreadName = "guest I/O"

// nameThread names the calling thread. It does nothing without /proc.
func nameThread(name string) { _ = os.WriteFile("/proc/thread-self/comm", []byte(name), 0) }

// shortTimeSlice is the shortest time slice that the scheduler accepts.
const shortTimeSlice = 100 * time.Microsecond

// requestShortTimeSlices asks the scheduler to run the calling thread soon after it wakes, in short slices, on a busy
// host. The thread's share of CPU time does not grow. Kernels before Linux 6.12 ignore the request.
func requestShortTimeSlices() {
	attr, err := unix.SchedGetAttr(0, 0)
	if err != nil || attr.Policy != unix.SCHED_NORMAL {
		return
	}
	attr.Runtime = uint64(shortTimeSlice)
	_ = unix.SchedSetAttr(0, attr, 0)
}

// threadTimes reads a thread's schedstat file. It must be opened on that thread, before the process confines itself.
type threadTimes struct{ file *os.File }

func (t *threadTimes) open() {
	t.file, _ = os.Open("/proc/thread-self/schedstat") // absent without CONFIG_SCHED_INFO
}

func (t *threadTimes) close() { t.file.Close() }

// read returns the results of ParseThreadTimes, or zeros if they are unavailable.
func (t *threadTimes) read() (on, waited time.Duration) {
	var b [64]byte
	n, _ := t.file.ReadAt(b[:], 0)
	on, waited, _ = ParseThreadTimes(b[:n])
	return on, waited
}

func (t *threadTimes) waited() time.Duration {
	_, waited := t.read()
	return waited
}

// ParseThreadTimes parses a thread's schedstat: how long it has run on a CPU, and how long it has waited on a run
// queue.
func ParseThreadTimes(schedstat []byte) (on, waited time.Duration, err error) {
	// Both are in nanoseconds, followed by the number of time slices (Documentation/scheduler/sched-stats.rst).
	first, rest, _ := bytes.Cut(schedstat, []byte(" "))
	second, _, _ := bytes.Cut(rest, []byte(" "))
	a, errOn := strconv.ParseInt(string(first), 10, 64)
	b, errWaited := strconv.ParseInt(string(second), 10, 64)
	if err := cmp.Or(errOn, errWaited); err != nil {
		return 0, 0, fmt.Errorf("read the times of a thread: %w", err)
	}
	return time.Duration(a), time.Duration(b), nil
}

// Waited returns the total time that the vCPU threads and the I/O thread have been runnable but waiting for a host CPU.
// It never decreases, and takes about a microsecond per thread.
func (m *Machine) Waited() (total time.Duration) {
	for _, v := range m.vcpus {
		total += v.times.waited()
	}
	return total + m.io.times.waited()
}

// CPUTime returns the total time that the vCPUs have run on host CPUs.
func (m *Machine) CPUTime() (total time.Duration) {
	for _, v := range m.vcpus {
		on, _ := v.times.read()
		total += on
	}
	return total
}
